//! Rules for mail that poses as a well-known company, or as the recipient's administrator.

use std::sync::LazyLock;

use crate::links::site;
use crate::lookalike::{ROLE_WORDS, site_label, skeleton};
use crate::message::Message;
use crate::script::fold;
use crate::{Rule, matching};

/// Companies that phishing often names, and whose own domains contain their name.
const BRANDS: &str = "adobe amazon apple barclays binance bradesco capitalone chase \
    chronopost coinbase commerzbank correios correos costco dhl docusign dpd dropbox ebay facebook \
    fedex google hsbc inpost instagram linkedin mastercard mcafee metamask microsoft netflix norton \
    paypal postbank postnl rabobank rakuten santander sberbank spotify trezor trustwallet \
    ups usps walmart wellsfargo wetransfer whatsapp";
/// Words beside a brand that leave it the name of that company.
const PRODUCT_WORDS: [&str; 12] = [
    "365", "bank", "co", "com", "de", "express", "id", "inc", "jp", "online", "prime", "uk",
];
/// The first labels of these companies' other domains.
const OTHER_SITES: [&str; 12] = [
    "audible",
    "azure",
    "echosign",
    "itunes",
    "jpmorgan",
    "lifelock",
    "meta",
    "office",
    "office365",
    "sharepointonline",
    "wf",
    "youtube",
];
/// Words that make a domain look like a company's login page.
const LOGIN_WORDS: [&str; 8] = [
    "account",
    "billing",
    "login",
    "secure",
    "security",
    "signin",
    "verification",
    "verify",
];
/// How many links are examined.
const LINKS_MAX: usize = 10;

/// Each brand with its skeleton.
static SKELETONS: LazyLock<Vec<(&str, String)>> =
    LazyLock::new(|| BRANDS.split(' ').map(|brand| (brand, skeleton(brand))).collect());

pub(crate) fn rules(message: &Message<'_>) -> impl Iterator<Item = Rule> {
    let author = message.author.as_ref();
    let is_borrowed = author.is_some_and(|it| {
        named(&it.name).is_some_and(|brand| {
            // A company may send from a product's domain, and then links only to itself.
            let links = &message.content.links;
            let is_linked = !links.is_empty() && links.iter().all(|link| site_label(&link.host) == brand);
            let is_person = ["chase", "norton"]
                .iter()
                .any(|name| it.name.eq_ignore_ascii_case(name) && it.address.starts_with(name));
            !site_label(it.domain()).replace('-', "").contains(brand)
                && !OTHER_SITES.contains(&site_label(it.domain()))
                && !is_linked
                && !is_person
        })
    });
    let mut links = message.content.links.iter().take(LINKS_MAX);
    matching([
        ("FROM_NAME_BRAND", 1.5, is_borrowed),
        ("FROM_NAME_OWN_DOMAIN", 1.5, poses_as_administrator(message)),
        (
            "FROM_IMITATES_BRAND",
            3.0,
            author.is_some_and(|author| imitates(author.domain())),
        ),
        (
            "LINK_IMITATES_BRAND",
            2.0,
            links.any(|link| !link.is_homograph() && imitates(&link.host)),
        ),
    ])
}

/// Whether a foreign sender has a name such as `example.org Mail Support`, with the recipient's domain.
fn poses_as_administrator(message: &Message<'_>) -> bool {
    let Some((author, recipient)) = message.author.as_ref().zip(message.recipient.as_ref()) else {
        return false;
    };
    let name = author.name.to_lowercase();
    let is_role = |word| {
        ROLE_WORDS.contains(&word) || ["admin", "administrator", "helpdesk", "it", "server", "webmail"].contains(&word)
    };
    name.split(' ').any(|word| word == recipient.domain())
        && name.split(' ').any(is_role)
        && site(author.domain()) != site(recipient.domain())
}

/// The brand that a display name consists of.
fn named(name: &str) -> Option<&'static str> {
    let name: String = fold(name).collect();
    let words = name.split(|char: char| !char.is_alphanumeric());
    let rest: String = words
        .filter(|word| !ROLE_WORDS.contains(word) && !PRODUCT_WORDS.contains(word))
        .collect();
    SKELETONS.iter().map(|(brand, _)| *brand).find(|brand| *brand == rest)
}

/// Whether a host's site misspells a brand, or joins it with a word such as `login`.
fn imitates(host: &str) -> bool {
    let words = site_label(host).split('-');
    let has_login = words.clone().any(|word| LOGIN_WORDS.contains(&word));
    words.into_iter().any(|word| {
        let seen = skeleton(word);
        let is_imitated = |brand: &str| has_login || (word != brand && brand.len() > 4);
        SKELETONS
            .iter()
            .any(|(brand, known)| seen == *known && is_imitated(brand))
    })
}
