//! Names of types.

/// Name of a type without its module path, so that moving the type to another module does not change the name.
pub(crate) fn short_name<T>() -> String {
    without_modules(std::any::type_name::<T>())
}

fn without_modules(name: &str) -> String {
    let mut short = String::new();
    let mut word = String::new();
    let mut rest = name;
    while let Some(next) = rest.chars().next() {
        if let Some(behind) = rest.strip_prefix("::") {
            word.clear();
            rest = behind;
            continue;
        }
        if next.is_alphanumeric() || next == '_' {
            word.push(next);
        } else {
            short += &std::mem::take(&mut word);
            short.push(next);
        }
        rest = &rest[next.len_utf8()..];
    }
    short + &word
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_go_and_arguments_stay() {
        assert_eq!(without_modules("u64"), "u64");
        assert_eq!(without_modules("app::users::Session"), "Session");
        let name = "alloc::vec::Vec<(app::Id, [core::option::Option<u8>; 4])>";
        assert_eq!(without_modules(name), "Vec<(Id, [Option<u8>; 4])>");
    }
}
