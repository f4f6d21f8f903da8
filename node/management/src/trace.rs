//! Searches the message trace of every member.

use admin::{AdminError, Kind};
use admin_api::tenants::Holdings;
use admin_api::trace::{Trace, TraceSearch};
use trace::{Member, Query};

use crate::Backend;

pub(crate) async fn search(backend: &Backend, search: TraceSearch, own: Option<Holdings>) -> Result<Trace, AdminError> {
    let cluster = &backend.cluster;
    let query = Query::parse(&search, cluster.clock.now()).map_err(|why| AdminError::new(Kind::Usage, why))?;
    let directory = cluster.store.directory();
    let (nodes, sites) = directory.query(|reader| Ok((reader.nodes()?, reader.sites()?))).await?;
    let members = nodes.into_iter().map(|row| {
        let site = sites.iter().find(|site| site.site == row.site);
        Member {
            node: row.node,
            site: site.map_or_else(|| row.site.to_string(), |site| site.name.clone()),
            name: row.name,
        }
    });
    let (members, rpc) = (members.collect(), cluster.transport.as_ref());
    if let Some(own) = own {
        let local = directory.domains().await?.into_iter().map(|row| row.domain).collect();
        let view = trace::TenantView { own, local };
        return Ok(view.search(&backend.trace, rpc, members, query, search.limit).await);
    }
    Ok(trace::search(&backend.trace, rpc, members, query, search.limit).await)
}
