use proptest::prelude::*;

use super::*;

fn expand_text(source: &str) -> Result<String> {
    Ok(expand(source.parse().expect("the source has valid tokens"))?.to_string())
}

#[test]
fn each_mistake_gets_its_advice() {
    let mistakes = [
        ("struct Cart;", r#"add `#[wire(name = "myapp.cart", version = 1)]`"#),
        ("#[wire(version = 1)] struct Cart;", "`Cart` needs a name"),
        (r#"#[wire(name = "cart")] struct Cart;"#, "add `version = 1`"),
        (r#"#[wire = "cart"] struct Cart;"#, "write `#[wire(name = "),
        ("#[wire(name = cart, version = 1)] struct Cart;", "write the name as a string"),
        (r#"#[wire(name = " ", version = 1)] struct Cart;"#, "that is not empty"),
        ("#[wire(name, version = 1)] struct Cart;", "write the name as a string"),
        (r#"#[wire(name = "cart", version = "1")] struct Cart;"#, "a number from 0 to 65535"),
        (r#"#[wire(name = "cart", version = 65536)] struct Cart;"#, "a number from 0 to 65535"),
        (r#"#[wire(name = "cart", version = 2, conversions = "f")] struct Cart;"#, "without quotes"),
        (r#"#[wire(name = "cart", version = 1, samples = "EUR")] struct Cart;"#, "a list of strings"),
        (r#"#[wire(name = "cart", verison = 1)] struct Cart;"#, "use `name`, `version`, `conversions` or `samples`"),
        (r#"#[wire(name = "a", version = 1)] #[wire(name = "b")] struct Cart;"#, "given twice; remove one"),
        (r#"#[wire(name = "cart", version = 1)] struct Cart<T>(T);"#, "wrap each instance in a struct"),
        (r#"#[wire(name = "cart", version = 1)] union Cart { a: u8 }"#, "use an enum"),
        (r#"enum Cart { #[wire(name = "cart", version = 1)] Empty }"#, "move it above the type"),
        (r#"#[wire(name = "cart", version = 1)] struct Cart { #[wire(version = 2)] a: u8 }"#, "move it above the type"),
    ];
    for (source, advice) in mistakes {
        let message = expand_text(source).unwrap_err().to_string();
        assert!(message.contains(advice), "{source}: {message}");
    }
}

proptest! {
    #[test]
    fn name_and_version_arrive_unchanged(name in "\\PC*\\w\\PC*", version: u16) {
        let code = expand(quote! { #[wire(version = #version, name = #name)] struct Cart; }).unwrap();
        let expected = quote! { const NAME: &'static str = #name; const VERSION: u16 = #version; };
        prop_assert!(code.to_string().contains(&expected.to_string()), "{code}");
    }

    #[test]
    fn only_a_name_with_a_version_is_accepted(
        words in prop::collection::vec(
            prop::sample::select(&["name = \"a\",", "version = 1,", "name", "samples", "conversions", "=", ",", "-1", "f", "[]"][..]),
            0..7,
        )
    ) {
        if expand_text(&format!("#[wire({})] struct Cart;", words.join(" "))).is_ok() {
            for required in ["name = \"a\",", "version = 1,"] {
                prop_assert_eq!(words.iter().filter(|word| **word == required).count(), 1);
            }
        }
    }
}
