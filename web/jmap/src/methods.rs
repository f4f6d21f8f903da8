//! The table of methods.

use futures_util::future::BoxFuture;
use jmap_proto::Object;
use jmap_proto::capability::*;

use crate::{Call, Reply};

type Handler = for<'a> fn(&'a mut Call, Object) -> BoxFuture<'a, Reply>;

macro_rules! handler {
    ($function:path) => {{
        let handler: Handler = |call, arguments| Box::pin($function(call, arguments));
        handler
    }};
}

/// A method's capability and handler.
pub(crate) fn find(name: &str) -> Option<(&'static str, Handler)> {
    Some(match name {
        "Core/echo" => (CORE, handler!(echo)),
        "Blob/copy" => (CORE, handler!(crate::upload::copy)),
        _ => return None,
    })
}

/// RFC 8620 4.
async fn echo(_: &mut Call, arguments: Object) -> Reply {
    Ok(arguments.into())
}
