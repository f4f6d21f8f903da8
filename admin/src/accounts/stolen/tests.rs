//! What a stolen account has published in other accounts.

use admin_api::rights::RightKind;
use directory::{Account, Grantee, SharedAccount};
use mailstore::Rights;
use state::DirectoryOp;
use state::records::Scope;

use super::*;
use crate::accounts::rights;
use crate::request::drive::files_of;
use crate::testing::site;

#[tokio::test]
async fn a_members_links_to_team_files_are_listed_and_revoked_and_no_others() {
    let (test, context, _) = site().await;
    let name = admin_api::settings::FILES.name.to_owned();
    let value = Some("on".to_owned());
    test.directory_op(DirectoryOp::SetSetting { name, value }).await;

    let team = test.add_account("team@example.test", None).await;
    let scope = Scope::Account(team.id);
    let mut mark = test.store.directory().load::<SharedAccount>(&scope, "").await.unwrap();
    mark.value.is_shared = true;
    test.store.directory().save(&scope, mark).await.unwrap();

    let files = files_of(&context);
    let folder = files::Path::parse("Plans").unwrap();
    files.unchecked(&team).create_folder(&folder).await.unwrap();
    let publish = async |member: &Account| {
        let grantee = Grantee::User(member.clone());
        test.store
            .account(&team)
            .share_account(&grantee, Rights::ALL)
            .await
            .unwrap();
        let drive = files.drive(member, &team).await.unwrap();
        drive.add_link(&folder, None, None).await.unwrap()
    };
    let ann = test.add_account("ann@example.test", None).await;
    let of_ann = publish(&ann).await;
    let of_colleague = publish(&test.accounts[0]).await;

    let address = || Path(ann.address.to_string());
    let Json(listed) = rights::show(State(context.clone()), address()).await.unwrap();
    let shared = Vec::from_iter(listed.shared.iter().map(|right| (right.kind, right.owner.as_str())));
    assert_eq!(shared, [(RightKind::Link, "team@example.test")]);

    let row = find_account(&context, &ann.address).await.unwrap();
    let exposure = handle(&context, &row, &SecureAccount::default(), ExposureKind::FileShares).await;
    assert_eq!(exposure.state, ExposureState::Revoked);
    assert_eq!(exposure.items, ["team@example.test: /Plans → https://***"]);
    assert!(files.open_link(&of_ann).await.is_err());
    assert!(files.open_link(&of_colleague).await.is_ok());
}
