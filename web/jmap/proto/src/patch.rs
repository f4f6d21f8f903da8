//! The PatchObject of /set (RFC 8620 5.3).

use serde_json::Value;

use crate::{Object, SetError};

/// The paths of a patch, split and unescaped, with their values.
pub fn patch_paths(patch: &Object) -> Result<Vec<(Vec<String>, &Value)>, SetError> {
    let mut paths = Vec::with_capacity(patch.len());
    for (pointer, value) in patch {
        paths.push((
            tokens(pointer).ok_or_else(|| invalid(pointer, "is not a JSON pointer"))?,
            value,
        ));
    }
    paths.sort_by(|one, other| one.0.cmp(&other.0));
    for ((path, _), (next, _)) in paths.iter().zip(paths.iter().skip(1)) {
        if next.starts_with(path) {
            return Err(invalid(&path.join("/"), "is a prefix of another path"));
        }
    }
    Ok(paths)
}

/// Applies a patch. A null removes the property, so that it takes its default. After an error, discard the target.
pub fn apply_patch(target: &mut Object, patch: &Object) -> Result<(), SetError> {
    for (mut path, value) in patch_paths(patch)? {
        let name = path.pop().unwrap_or_default();
        let parent = path
            .iter()
            .try_fold(&mut *target, |object, name| object.get_mut(name)?.as_object_mut());
        let parent = parent.ok_or_else(|| invalid(&path.join("/"), "is not an object"))?;
        match value {
            Value::Null => parent.remove(&name),
            value => parent.insert(name, value.clone()),
        };
    }
    Ok(())
}

/// The reference tokens of a JSON pointer without its first slash (RFC 6901 3).
pub(crate) fn tokens(pointer: &str) -> Option<Vec<String>> {
    let is_valid = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    let unescape = |token: &str| token.replace("~1", "/").replace("~0", "~");
    (is_valid && pointer.split('/').count() <= TOKENS_MAX).then(|| pointer.split('/').map(unescape).collect())
}

fn invalid(path: &str, fault: &str) -> SetError {
    SetError::new("invalidPatch").describe(format!("{path} {fault}"))
}

const TOKENS_MAX: usize = 32;
