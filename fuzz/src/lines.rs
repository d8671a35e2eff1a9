//! Inputs in text files: one per line, with `\xNN` for any byte. Lines that begin with `#` are comments.

/// Returns the inputs of a file.
///
/// # Panics
/// If a backslash does not begin `\xNN`.
#[must_use]
pub fn inputs(text: &str) -> Vec<Vec<u8>> {
    let input = |line: &str| {
        let mut parts = line.split("\\x");
        let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
        for part in parts {
            let (digits, plain) = part.split_at(2);
            bytes.push(u8::from_str_radix(digits, 16).expect("two hexadecimal digits"));
            bytes.extend_from_slice(plain.as_bytes());
        }
        bytes
    };
    text.lines().filter(|line| !line.starts_with('#')).map(input).collect()
}
