//! Form fields for the enums of the admin API, by their names in JSON.

use serde::Serialize;
use serde::de::DeserializeOwned;
use ui::{Cx, Error, Field};

/// A choice among names whose labels are in a table of the catalogue. The empty name means all.
pub(crate) fn select(cx: &Cx, name: &str, label: String, table: &str, values: &[&str]) -> Field {
    values
        .iter()
        .fold(Field::select(name, label), |field, value| match *value {
            "" => field.option("", cx.t("common.all")),
            value => field.option(value, cx.t_or(&format!("{table}.{value}"), value)),
        })
}

/// The variant that a field names.
pub(crate) fn chosen<T: DeserializeOwned>(cx: &Cx, name: &str) -> Result<T, Error> {
    serde_json::from_value(cx.value(name).into()).map_err(|error| Error::field(name, error.to_string()))
}

/// The name of a variant.
pub(crate) fn name_of(variant: &impl Serialize) -> String {
    let json = serde_json::to_value(variant).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}
