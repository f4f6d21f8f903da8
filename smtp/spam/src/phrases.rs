//! Rules for the English wording of common frauds and offers, which work before anything is learned.
//!
//! Each phrase is also found in legitimate mail, so a rule needs several.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::Rule;
use crate::features::Hash;

/// A rule's name and its phrases, of one or two words each.
const TOPICS: [(&str, &str); 7] = [
    (
        "WORDING_ADVANCE_FEE",
        "of kin,late husband,late father,strictly confidential,utmost confidentiality,foreign account,foreign partner,\
         total sum,this fund,the fund,risk free,your assistance,urgent assistance,states dollars,barrister,\
         security company,business proposal,this transaction,your share,consignment,dear friend",
    ),
    (
        "WORDING_PRIZE",
        "have won,been selected,lucky winner,your prize,claim your,winning number,claims agent,free gift,cash prize,\
         lottery,congratulations you",
    ),
    (
        "WORDING_EXTORTION",
        "bitcoin wallet,bitcoin address,btc wallet,your webcam,your camera,your contacts,adult sites,i recorded,\
         i hacked,i infected,my malware,my trojan,masturbating",
    ),
    (
        "WORDING_PHISHING",
        "verify your,validate your,be suspended,been suspended,be deactivated,permanently deleted,dear user,\
         dear customer,avoid suspension,mailbox quota,pending messages,same password,failure to,restore access",
    ),
    (
        "WORDING_PILLS",
        "viagra,cialis,no prescription,online pharmacy,lose weight,weight loss,penis,erections,herbal,all natural,\
         burn fat,hgh,sexual performance,discreet shipping",
    ),
    (
        "WORDING_EASY_MONEY",
        "make money,making money,extra income,financial freedom,from home,home based,own boss,get rich,get paid,\
         residual income,passive income,business opportunity,bad credit,of debt,lowest rates,free quote,\
         no experience,mlm,refinance",
    ),
    (
        "WORDING_BULK_OFFER",
        "be removed,future mailings,further mailings,not spam,not unsolicited,with remove,remove me,opt in,\
         marketing partners,special offers,act now,order now,order today,limited time,no obligation,absolutely free,\
         100 free,100 guaranteed,back guarantee,bulk email,time mailing",
    ),
];
/// How many phrases of a topic make its rule match.
const PHRASES_MIN: usize = 2;
/// The most that all topics together add, so that wording alone never makes a message spam.
const SCORE_MAX: f32 = 4.0;

/// A phrase's first word, its second, and the name of its rule.
type Phrase = (Hash, Option<Hash>, &'static str);

static SORTED: LazyLock<Vec<Phrase>> = LazyLock::new(|| {
    let mut sorted = Vec::new();
    for (name, phrases) in TOPICS {
        for phrase in phrases.split(',') {
            let mut words = phrase.split(' ').map(Hash::of);
            sorted.extend(words.next().map(|first| (first, words.next(), name)));
        }
    }
    sorted.sort_unstable();
    sorted
});

pub(crate) fn rules(words: &[Hash]) -> impl Iterator<Item = Rule> {
    let sorted = SORTED.as_slice();
    let mut found = BTreeSet::<&Phrase>::new();
    for (at, word) in words.iter().enumerate() {
        let from = sorted.iter().skip(sorted.partition_point(|(first, ..)| first < word));
        let candidates = from.take_while(|(first, ..)| first == word);
        found.extend(candidates.filter(|(_, second, _)| second.is_none() || second.as_ref() == words.get(at + 1)));
    }
    let mut left = SCORE_MAX;
    TOPICS.into_iter().filter_map(move |(name, _)| {
        let count = found.iter().filter(|(.., topic)| *topic == name).count();
        let score = (1.0 + count.checked_sub(PHRASES_MIN)? as f32).min(left);
        left -= score;
        (score > 0.0).then(|| Rule::new(name, score))
    })
}
