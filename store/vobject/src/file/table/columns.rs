//! What the headings of Outlook's and Google's CSV mean. Letter case, spaces and punctuation do not count.

/// A column of a file.
pub(super) struct Column {
    /// As written.
    pub(super) heading: String,
    /// In English.
    pub(super) english: String,
    /// The English heading's letters, in lower case.
    pub(super) word: String,
    /// The number in the heading, which ties `Phone 2 - Label` to `Phone 2 - Value`.
    pub(super) number: String,
    pub(super) field: Field,
}

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    FullName,
    /// A part of N, by its position.
    Name(usize),
    Nickname,
    Company,
    Department,
    JobTitle,
    Email,
    EmailLabel,
    /// Outlook's `Name (address)`, which has the only usable address of a colleague in Exchange.
    EmailDisplayName,
    Phone,
    PhoneLabel,
    /// A part of ADR, by its position. The text is the TYPE in Outlook's headings, and empty in Google's.
    Address(&'static str, usize),
    FormattedAddress(&'static str),
    AddressLabel,
    Url,
    Birthday,
    /// Thunderbird's year or month of birth. Its day looks like [`Self::Birthday`].
    BirthPart(usize),
    Categories,
    Notes,
    /// What the programs fill in by themselves.
    Ignored,
    /// It goes into the notes.
    Other,
}

impl Column {
    pub(super) fn new(heading: &str) -> Self {
        let letters = |text: &str| text.to_lowercase().replace(|char: char| !char.is_alphabetic(), "");
        let is_unknown = Field::named(&letters(heading)) == Field::Other;
        let translated = is_unknown
            .then(|| super::translated::english(&letters(heading)))
            .flatten();
        let english = translated.unwrap_or_else(|| heading.trim().to_owned());
        let word = letters(&english);
        Self {
            heading: heading.trim().to_owned(),
            english,
            number: heading.chars().filter(char::is_ascii_digit).collect(),
            field: Field::named(&word),
            word,
        }
    }
}

impl Field {
    fn named(word: &str) -> Self {
        match word {
            "name" | "fullname" | "displayname" => Self::FullName,
            "lastname" | "familyname" | "surname" => Self::Name(0),
            "firstname" | "givenname" => Self::Name(1),
            "middlename" | "additionalname" => Self::Name(2),
            "title" | "nameprefix" => Self::Name(3),
            "suffix" | "namesuffix" => Self::Name(4),
            "nickname" => Self::Nickname,
            "company" | "organization" | "organizationname" => Self::Company,
            "department" | "organizationdepartment" => Self::Department,
            "jobtitle" | "organizationtitle" => Self::JobTitle,
            "email" | "emailaddress" | "emailvalue" | "primaryemail" | "secondaryemail" => Self::Email,
            "emaillabel" | "emailtype" => Self::EmailLabel,
            "emaildisplayname" => Self::EmailDisplayName,
            "phonelabel" | "phonetype" => Self::PhoneLabel,
            "phonevalue" | "phonenumber" | "mobile" | "mobilenumber" | "faxnumber" | "pager" => Self::Phone,
            _ if word.ends_with("phone") || word.ends_with("fax") => Self::Phone,
            "addresslabel" | "addresstype" => Self::AddressLabel,
            "webpage" | "personalwebpage" | "website" | "websitevalue" => Self::Url,
            "birthday" => Self::Birthday,
            "birthyear" => Self::BirthPart(0),
            "birthmonth" => Self::BirthPart(1),
            "categories" | "labels" | "groupmembership" => Self::Categories,
            "notes" | "note" => Self::Notes,
            "priority" | "sensitivity" | "private" | "initials" | "websitelabel" | "websitetype" => Self::Ignored,
            "organizationtype" => Self::Ignored,
            // It tells a file of events.
            "startdate" => Self::Ignored,
            _ => Self::of_address(word).unwrap_or(Self::Other),
        }
    }

    fn of_address(word: &str) -> Option<Self> {
        let places = [
            ("business", "WORK"),
            ("work", "WORK"),
            ("home", "HOME"),
            ("other", "OTHER"),
            ("address", ""),
        ];
        let mut places = places.into_iter();
        let found = places.find_map(|(prefix, place)| Some((place, word.strip_prefix(prefix)?)));
        let (place, part) = found.unwrap_or(("", word));
        // RFC 2426 3.2.1.
        let position = match part {
            "address" | "formatted" => return Some(Self::FormattedAddress(place)),
            "" if word == "address" => return Some(Self::FormattedAddress(place)),
            "pobox" | "addresspobox" => 0,
            "extendedaddress" => 1,
            "street" => 2,
            "city" => 3,
            "state" | "region" => 4,
            "postalcode" | "zipcode" => 5,
            "country" | "countryregion" => 6,
            _ => return None,
        };
        Some(Self::Address(place, position))
    }

    /// Whether a file with this column is one of contacts.
    pub(super) fn identifies(self) -> bool {
        matches!(self, Self::FullName | Self::Name(0 | 1) | Self::Email | Self::Phone)
    }

    pub(super) fn may_have_lines(self) -> bool {
        !self.identifies()
    }
}
