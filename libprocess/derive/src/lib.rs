//! The macro behind `#[derive(Wire)]`. `libprocess` exports it, and has its documentation.

#[cfg(test)]
mod tests;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Data, DeriveInput, Error, ExprArray, LitInt, LitStr, Path, Result, meta::ParseNestedMeta};

/// Implements `Wire` with the settings of `#[wire(...)]`.
#[proc_macro_derive(Wire, attributes(wire))]
pub fn derive_wire(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input.into()).unwrap_or_else(Error::into_compile_error).into()
}

fn expand(input: TokenStream) -> Result<TokenStream> {
    let input: DeriveInput = syn::parse2(input)?;
    check_type(&input)?;
    let Settings { name, version, conversions, samples } = Settings::parse(&input.attrs)?;
    let type_name = &input.ident;
    let (Some(name), Some(version)) = (&name, version) else {
        let message = match name {
            None => format!(
                "`{type_name}` needs a name that stays the same when you rename the Rust type, because stored data and \
                 other nodes know it by that name; add `#[wire(name = \"myapp.{}\", version = 1)]`",
                type_name.to_string().to_lowercase()
            ),
            Some(_) => format!("`{type_name}` needs a version; add `version = 1` to `#[wire(...)]`"),
        };
        return Err(Error::new_spanned(type_name, message));
    };
    let samples = samples.map(|samples| quote! { const SAMPLES: &'static [&'static str] = &#samples; });
    let conversions =
        conversions.map(|function| quote! { fn conversions() -> ::libprocess::Conversions<Self> { #function() } });
    Ok(quote! {
        #[automatically_derived]
        impl ::libprocess::Wire for #type_name {
            const NAME: &'static str = #name;
            const VERSION: u16 = #version;
            #samples
            #conversions
        }
    })
}

fn check_type(input: &DeriveInput) -> Result<()> {
    if !input.generics.params.is_empty() {
        let message = "a generic type cannot derive `Wire`, because all its instances would share one name; wrap each \
                       instance in a struct that derives it";
        return Err(Error::new_spanned(&input.generics, message));
    }
    let mut inner_attributes: Vec<&Attribute> = Vec::new();
    match &input.data {
        Data::Struct(data) => inner_attributes.extend(data.fields.iter().flat_map(|field| &field.attrs)),
        Data::Enum(data) => {
            for variant in &data.variants {
                inner_attributes.extend(&variant.attrs);
                inner_attributes.extend(variant.fields.iter().flat_map(|field| &field.attrs));
            }
        }
        Data::Union(_) => return Err(Error::new_spanned(&input.ident, "a union cannot derive `Wire`; use an enum")),
    }
    match inner_attributes.into_iter().find(|attribute| is_wire(attribute)) {
        Some(attribute) => {
            Err(Error::new_spanned(attribute, "`#[wire(...)]` describes a whole type; move it above the type"))
        }
        None => Ok(()),
    }
}

fn is_wire(attribute: &Attribute) -> bool {
    attribute.path().is_ident("wire")
}

#[derive(Default)]
struct Settings {
    name: Option<LitStr>,
    version: Option<u16>,
    conversions: Option<Path>,
    samples: Option<ExprArray>,
}

impl Settings {
    fn parse(attributes: &[Attribute]) -> Result<Settings> {
        let mut settings = Settings::default();
        for attribute in attributes.iter().filter(|attribute| is_wire(attribute)) {
            if attribute.meta.require_list().is_err() {
                return Err(Error::new_spanned(attribute, "write `#[wire(name = \"myapp.message\", version = 1)]`"));
            }
            attribute.parse_nested_meta(|setting| settings.add(&setting))?;
        }
        Ok(settings)
    }

    fn add(&mut self, setting: &ParseNestedMeta<'_>) -> Result<()> {
        if setting.path.is_ident("name") {
            let advice = "write the name as a string that is not empty, as in `name = \"myapp.message\"`";
            set(&mut self.name, setting, advice, |name: LitStr| (!name.value().trim().is_empty()).then_some(name))
        } else if setting.path.is_ident("version") {
            let advice = "write the version as a number from 0 to 65535, as in `version = 1`";
            set(&mut self.version, setting, advice, |version: LitInt| version.base10_parse().ok())
        } else if setting.path.is_ident("conversions") {
            let advice = "name a function that returns `Conversions<Self>`, without quotes, as in `conversions = from_v1`";
            set(&mut self.conversions, setting, advice, Some)
        } else if setting.path.is_ident("samples") {
            let advice = "write the samples as a list of strings, as in `samples = [\"DE89\", \"EUR\"]`";
            set(&mut self.samples, setting, advice, Some)
        } else {
            Err(setting.error("unknown setting; use `name`, `version`, `conversions` or `samples`"))
        }
    }
}

/// Parses `= VALUE` into `field`. `advice` is the error for a value that does not parse, or that `check` rejects.
fn set<V: syn::parse::Parse, T>(
    field: &mut Option<T>,
    setting: &ParseNestedMeta<'_>,
    advice: &str,
    check: impl FnOnce(V) -> Option<T>,
) -> Result<()> {
    if field.is_some() {
        return Err(setting.error("this setting is given twice; remove one"));
    }
    let value = setting.value().and_then(|value| value.parse());
    *field = Some(value.ok().and_then(check).ok_or_else(|| setting.error(advice))?);
    Ok(())
}
