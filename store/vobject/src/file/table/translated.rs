//! Translates the headings of Outlook in German, French, Spanish and Russian.

/// The English heading, in lower case. `word` is the heading's letters in lower case.
pub(super) fn english(word: &str) -> Option<String> {
    if let Some((english, _)) = HEADINGS.iter().find(|(_, words)| words.split(' ').any(|it| it == word)) {
        return Some((*english).to_owned());
    }
    // The others combine a thing and a place, in an order that depends on the language.
    let find = |table: &[(&'static str, &str)]| {
        let has = |stems: &str| stems.split(' ').any(|stem| word.contains(stem));
        table.iter().find(|(_, stems)| has(stems)).map(|(english, _)| *english)
    };
    let (place, thing) = (find(PLACES), find(THINGS)?);
    (place.is_some() || thing == "phone").then(|| format!("{} {thing}", place.unwrap_or("other")))
}

const HEADINGS: &[(&str, &str)] = &[
    ("title", "anrede tratamiento обращение"),
    ("first name", "vorname prénom nombre имя"),
    ("middle name", "weiterevornamen deuxièmeprénom segundonombre отчество"),
    ("last name", "nachname nom apellidos фамилия"),
    ("suffix", "suffixe sufijo суффикс"),
    ("company", "firma société organización организация"),
    ("department", "abteilung service departamento отдел"),
    ("job title", "position puesto должность"),
    (
        "e-mail address",
        "emailadresse adressedemessagerie direccióndecorreoelectrónico correoelectrónico адресэлпочты",
    ),
    (
        "e-mail type",
        "emailtyp typedemessagerie tipodecorreoelectrónico типэлпочты",
    ),
    (
        "e-mail display name",
        "emailangezeigtername nomcompletdeladressedemessagerie краткоеимяэлпочты",
    ),
    ("mobile phone", "mobiltelefon télmobile teléfonomóvil телефонпереносной"),
    ("web page", "webseite pageweb páginaweb вебстраница"),
    ("birthday", "geburtstag anniversaire cumpleaños деньрождения"),
    ("categories", "kategorien catégories categorías категории"),
    ("notes", "notizen notas заметки"),
    ("priority", "priorität priorité prioridad важность"),
    (
        "sensitivity",
        "vertraulichkeit critèredediffusion confidencialidad пометка",
    ),
    ("private", "privat privé privado частное"),
    ("initials", "initialen initiales iniciales инициалы"),
];
const PLACES: &[(&str, &str)] = &[
    ("business", "geschäftlich bureau trabajo раб"),
    ("home", "privat domicil particular дом"),
    ("other", "weitere autre otro otra другой"),
];
/// The first that fits counts.
const THINGS: &[(&str, &str)] = &[
    ("fax", "fax télécopie факс"),
    ("phone", "telefon téléphone teléfono телефон"),
    ("po box", "postfach apartado ящик"),
    ("postal code", "postleitzahl codepostal códigopostal индекс почтовыйкод"),
    ("street", "straße rue calle улица"),
    ("state", "bundesland provincia"),
    ("country", "land pays país страна"),
    ("state", "region région область"),
    ("city", "ort ville ciudad город"),
];
