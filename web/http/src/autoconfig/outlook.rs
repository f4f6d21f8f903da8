//! Autodiscover for Outlook (MS-OXDSCLI) and ActiveSync devices (MS-ASCMD), and the JSON request of newer clients.

use admin_types::settings::ACTIVESYNC_GATEWAY;
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use xml::{Element, Options, Reader};

use super::{Protocol, Server, Settings, XML_DECLARATION, XML_TYPE, escape, parameter};
use crate::{Context, Refusal, host};

/// As in Exchange, an error is a document with status 200.
pub(super) async fn serve(State(context): State<Context>, body: Bytes) -> Result<Response, Refusal> {
    let request = admin_types::values::decode_text(&body).unwrap_or_default();
    let schema = text_of(&request, "AcceptableResponseSchema");
    let gateway = match &schema {
        Some(schema) if schema.contains("/mobilesync/") => gateway_url(&context).await?,
        _ => None,
    };
    let response = match text_of(&request, "EMailAddress") {
        None => error(600, "Invalid Request"),
        Some(_) if gateway.is_none() && schema.is_some_and(|schema| !schema.contains("/outlook/")) => {
            error(601, "Only IMAP, POP3 and SMTP are offered")
        }
        Some(address) => match Settings::of_address(&context, &address).await {
            Ok(settings) => gateway.map_or_else(|| account(&settings), |url| mobile_sync(&settings, &url)),
            Err(Refusal::Unavailable) => return Err(Refusal::Unavailable),
            Err(_) => error(500, "The address is not in a domain of this server"),
        },
    };
    let document = format!(
        r#"{XML_DECLARATION}
<Autodiscover xmlns="{SCHEMAS}/responseschema/2006">
{response}
</Autodiscover>
"#
    );
    Ok(([(header::CONTENT_TYPE, XML_TYPE)], document).into_response())
}

pub(super) async fn locate(State(context): State<Context>, uri: Uri, headers: HeaderMap) -> Result<Response, Refusal> {
    let protocol = parameter(&uri, "Protocol").unwrap_or_default();
    if protocol.eq_ignore_ascii_case("ActiveSync")
        && let Some(url) = gateway_url(&context).await?
    {
        return Ok(Json(json!({ "Protocol": "ActiveSync", "Url": url })).into_response());
    }
    if !protocol.eq_ignore_ascii_case("AutodiscoverV1") {
        let error = json!({ "ErrorCode": "InvalidProtocol", "ErrorMessage": "This protocol is not offered" });
        return Ok((StatusCode::BAD_REQUEST, Json(error)).into_response());
    }
    let url = context.https_url(&host(&headers)?, "/autodiscover/autodiscover.xml");
    Ok(Json(json!({ "Protocol": "AutodiscoverV1", "Url": url.ok_or(Refusal::NotFound)? })).into_response())
}

async fn gateway_url(context: &Context) -> Result<Option<String>, Refusal> {
    let directory = &context.directory;
    let host = directory
        .query(|reader| reader.setting(ACTIVESYNC_GATEWAY.name))
        .await?;
    Ok(host.map(|host| format!("https://{host}/Microsoft-Server-ActiveSync")))
}

/// The first text in an element with this name, in any case and namespace. A later syntax error does not matter.
fn text_of(document: &str, name: &str) -> Option<String> {
    let (mut reader, mut found) = (Reader::new(document, Options::LENIENT), None);
    let mut close = |element: &mut Element, _: &[Element]| {
        if element.name.eq_ignore_ascii_case(name) && !element.text.is_empty() {
            found.get_or_insert_with(|| element.text.trim().to_owned());
        }
        Ok(false)
    };
    while reader.read_element(&mut close).is_ok() {}
    found
}

fn account(settings: &Settings) -> String {
    let login = settings.address.as_ref().map(escape).unwrap_or_default();
    let best = [Protocol::Imap, Protocol::Pop3, Protocol::Smtp].map(|protocol| settings.best(protocol));
    let protocols: String = best.iter().flatten().map(|server| element(server, &login)).collect();
    format!(
        r#"  <Response xmlns="{SCHEMAS}/outlook/responseschema/2006a">
    <Account>
      <AccountType>email</AccountType>
      <Action>settings</Action>
{protocols}    </Account>
  </Response>"#
    )
}

/// The response of MS-ASCMD 2.2.1.1.
fn mobile_sync(settings: &Settings, url: &str) -> String {
    let (address, url) = (settings.address.as_ref().map(escape).unwrap_or_default(), escape(&url));
    format!(
        r#"  <Response xmlns="{SCHEMAS}/mobilesync/responseschema/2006">
    <Culture>en:us</Culture>
    <User>
      <EMailAddress>{address}</EMailAddress>
    </User>
    <Action>
      <Settings>
        <Server>
          <Type>MobileSync</Type>
          <Url>{url}</Url>
          <Name>{url}</Name>
        </Server>
      </Settings>
    </Action>
  </Response>"#
    )
}

/// `Encryption` overrides `SSL`, and its value `TLS` means STARTTLS.
fn element(server: &Server, login: &str) -> String {
    let host = escape(&server.host);
    let kind = match server.protocol {
        Protocol::Imap => "IMAP",
        Protocol::Pop3 => "POP3",
        Protocol::Smtp => "SMTP",
    };
    let (port, encryption) = (server.port, if server.is_implicit_tls { "SSL" } else { "TLS" });
    format!(
        "      <Protocol>
        <Type>{kind}</Type>
        <Server>{host}</Server>
        <Port>{port}</Port>
        <LoginName>{login}</LoginName>
        <DomainRequired>off</DomainRequired>
        <SPA>off</SPA>
        <SSL>on</SSL>
        <Encryption>{encryption}</Encryption>
        <AuthRequired>on</AuthRequired>
      </Protocol>
"
    )
}

fn error(code: u16, message: &str) -> String {
    format!(
        r#"  <Response>
    <Error Time="00:00:00" Id="0">
      <ErrorCode>{code}</ErrorCode>
      <Message>{message}</Message>
      <DebugData/>
    </Error>
  </Response>"#
    )
}

const SCHEMAS: &str = "http://schemas.microsoft.com/exchange/autodiscover";
