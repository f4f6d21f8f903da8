//! Vocabulary of the generated mail, separated by spaces. Frequent words come first.

pub(super) const ENGLISH: &str = "\
    the of and to in a is that for it as was with be by on not he his but at are this have from or had an they which \
    one you were all her she there would their we him been has when who will no more if out so up said what its \
    about than into them can only other time new some could these two may first then do any like my now over such \
    our man me even most made after also did many off before must well back through years where much your way down \
    should because long each just state those people too mr how little good world make very year still see own work \
    men day get here between life being under three never know same last another while us might great go come since \
    against right came take used himself few house american use place during high without again home around small \
    however found mrs part school thought went say general once upon war every left does got united number hand \
    course water until always away public something fact less though far put head think set called almost enough end \
    took government night yet system better four nothing told eyes city going president why days present point \
    didn't look find asked second group later next room social business knew program give half side face toward \
    white five let young form given per order large several national important rather big early certain invoice \
    meeting budget contract release deadline schedule report customer server backup review project team draft \
    quarter forecast shipment payment account order question answer attachment figures agenda minutes proposal offer \
    travel hotel flight booking ticket confirm cancel update status problem error patch version branch merge test \
    build deploy cluster replica leader follower quorum snapshot";

pub(super) const GERMAN: &str = "\
    der die und in den von zu das mit sich des auf für ist im dem nicht ein eine als auch es an werden aus er hat \
    dass sie nach wird bei einer um am sind noch wie einem über einen so zum war haben nur oder aber vor zur bis \
    mehr durch man sein wurde sei Rechnung Angebot Termin Besprechung Lieferung Grüße Anhang bitte prüfen Änderung \
    Größe Straße Köln München müssen können möchten";

pub(super) const FRENCH: &str = "\
    de la le et les des en un du une que est pour qui dans a par plus pas au sur ne se ce il sont la été avec \
    réunion facture délai équipe déjà très être à où français élève garçon forêt noël pièce jointe merci bonjour \
    cordialement";

pub(super) const RUSSIAN: &str = "\
    и в не на я быть он с что а по это она этот к но они мы весь который из у то за свой ещё год от так один человек \
    встреча счёт договор отчёт проект спасибо привет";

pub(super) const JAPANESE: &str = "\
    会議 資料 送付 確認 お願い 致します 予定 変更 報告 添付 件名 返信 株式会社 担当 ありがとう \
    ございます 明日 今週 見積 請求書";

pub(super) const FIRST_NAMES: &str = "\
    Anna Bernd Chen Dmitri Elena Farid Grace Hiro Ines Jürgen Kofi Lena Marek Nadia Olaf Priya Quentin Rosa Søren \
    Tomás Uma Viktor Wei Ximena Yusuf Zoë Alice Bob Carol Dave Erin Frank";

pub(super) const LAST_NAMES: &str = "\
    Adler Becker Costa Dubois Eriksson Fischer García Haddad Ivanova Jansen Kowalski López Müller Nakamura Okafor \
    Petrov Quinn Rossi Schmidt Tanaka Ueda Vogel Weber Xu Yılmaz Zhang Smith Jones Brown Wilson";

pub(super) const DOMAINS: &str = "\
    example.com example.org example.net mail.example.com lists.example.org corp.example.net uni.example.edu \
    shop.example.com";

pub(super) const TOPICS: &str = "\
    budget release outage contract backup migration invoice offsite hiring roadmap benchmark newsletter ticket order \
    delivery travel review security cluster archive";
