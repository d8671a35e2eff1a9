//! Renders the generated parts of documentation pages, which lie between `<!-- key -->` and
//! `<!-- end -->`.

/// End of a rendered part.
const END: &str = "<!-- end -->";

/// Returns `page` with each marked part replaced by the text for its key.
///
/// # Errors
/// Fails on an unknown key, a missing end marker, or a key that the page does not contain.
pub fn render(page: &str, mut parts: Vec<(String, String)>) -> Result<String, String> {
    let mut out = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        out.push_str(line);
        out.push('\n');
        let key = line.strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->"));
        let Some(key) = key else { continue };
        let at = parts
            .iter()
            .position(|(name, _)| name == key)
            .ok_or_else(|| format!("marker {key} is unknown or stands twice"))?;
        out.push_str(&parts.remove(at).1);
        if !lines.any(|line| line == END) {
            return Err(format!("marker {key} has no end"));
        }
        out.push_str(END);
        out.push('\n');
    }
    match parts.first() {
        Some((key, _)) => Err(format!("marker {key} is missing")),
        None => Ok(out),
    }
}
