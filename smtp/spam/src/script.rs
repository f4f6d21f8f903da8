//! Letters that pass for those of another alphabet (Unicode Technical Standard 39).

/// The Cyrillic and Greek letters that look like Latin ones. Those that are symbols in science, such as µ, are left out.
const LOOKALIKES: &str = "аеорсухіјѕԁһӏԛԝАВЕКМНОРСТХІЈЅοΑΒΕΖΗΙΚΜΝΟΡΤΥΧ";

fn is_lookalike(char: char) -> bool {
    ('\u{370}'..='\u{52f}').contains(&char) && LOOKALIKES.contains(char)
}

/// Whether a word is written in Latin letters with lookalikes among them.
pub(crate) fn has_mixed_word(text: &str) -> bool {
    !text.is_ascii()
        && text.split(|char: char| !char.is_alphabetic()).any(|word| {
            // Cyrillic text often has a Latin letter by mistake, such as the i of Ukrainian.
            let is_other = |char: char| ('\u{400}'..='\u{52f}').contains(&char) && !is_lookalike(char);
            word.bytes().filter(u8::is_ascii).count() >= 2 && word.contains(is_lookalike) && !word.contains(is_other)
        })
}

/// Whether a word has nothing but lookalikes.
pub(crate) fn is_all_lookalikes(word: &str) -> bool {
    word.chars().count() >= 4 && word.chars().all(is_lookalike)
}

/// Whether a text is spelt with the bold or italic letters that Unicode has for mathematics.
pub(crate) fn has_styled_letters(text: &str) -> bool {
    let styled = text.chars().filter(|char| ('\u{1d400}'..='\u{1d7ff}').contains(char));
    styled.count() >= 4
}
