//! Plans for typical offices.

use super::*;

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn default_route(device: u32, gateway: &str, metric: u32) -> Route {
    let hop = Hop {
        device,
        gateway: Some(ip(gateway)),
    };
    Route {
        family: Family::of(ip(gateway)),
        table: MAIN_TABLE,
        is_default: true,
        metric,
        source: None,
        hop,
    }
}

/// Devices `eth0`, `eth1` and so on with these addresses, and a default route through 10.0.0.1.
fn host(devices: &[&str]) -> Host {
    let device = |(addresses, index): (&&str, u32)| Device {
        name: format!("eth{index}"),
        index,
        is_point_to_point: false,
        addresses: addresses.split(' ').map(|text| text.parse().unwrap()).collect(),
    };
    Host {
        devices: devices.iter().zip(0..).map(device).collect(),
        routes: vec![default_route(0, "10.0.0.1", 0)],
        ..Host::default()
    }
}

/// The plan for `fibre` at 10.0.0.5, and `dsl` with these keys.
fn plan(host: &Host, dsl: &str, floating: Option<&str>) -> Plan {
    let uplinks = format!("[{{ name = 'fibre', listen = '10.0.0.5:1' }}, {{ name = 'dsl', {dsl} }}]");
    let text = format!("data_dir = '/x'\nuplink = {uplinks}\n[listen]");
    let config = config::Config::parse(&text, "c".as_ref(), std::iter::empty()).unwrap();
    Plan::new(host, &config.uplinks, floating.map(ip).as_slice(), 100..110)
}

/// Makes the changes, checks that none are left, and returns their commands.
fn converge(host: &mut Host, dsl: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for change in plan(host, dsl, None).changes(host) {
        commands.push(change.command(host).replace(" pref 32765 proto 74", ""));
        match change {
            Change::SetRoute(new) => {
                host.routes
                    .retain(|old| (old.family, old.table) != (new.family, new.table));
                host.routes.push(new);
            }
            Change::DeleteRoute(route) => host.routes.retain(|old| *old != route),
            Change::AddRule(rule) => host.rules.push(rule),
            Change::DeleteRule(rule) => host.rules.retain(|old| *old != rule),
        }
    }
    assert_eq!(plan(host, dsl, None).changes(host), []);
    commands
}

const DSL: &str = "listen = '10.0.1.5:2'";

#[test]
fn only_the_line_without_the_default_route_gets_rules() {
    let mut host = host(&["10.0.0.5/24", "10.0.1.5/24"]);
    host.routes.push(default_route(1, "10.0.1.9", 200));
    let expected = [
        "ip route replace default via 10.0.1.9 onlink dev eth1 table 101",
        "ip rule add suppress_prefixlength 0 table 254",
        "ip rule add from 10.0.1.5 table 101",
    ];
    assert_eq!(converge(&mut host, DSL), expected);
    host.devices.pop();
    converge(&mut host, DSL);
    assert!(host.rules.is_empty() && host.routes.iter().all(|route| route.table == MAIN_TABLE));
}

#[test]
fn a_router_without_a_route_is_found_by_arp_and_remembered() {
    let mut host = host(&["10.0.0.5/24", "10.0.1.5/24"]);
    assert_eq!(
        plan(&host, DSL, None).problems,
        ["uplink dsl has no known router in 10.0.1.0/24"]
    );
    host.neighbours.insert(("eth1".into(), ip("10.0.1.254")), "m".into());
    assert!(converge(&mut host, DSL)[0].contains("via 10.0.1.254"));
    host.neighbours.clear();
    assert!(converge(&mut host, DSL).is_empty());
}

#[test]
fn one_router_that_chooses_the_line_by_source_address_needs_nothing() {
    let mut host = host(&["10.0.0.5/24 10.0.0.6/24 10.0.1.5/24"]);
    for dsl in [DSL, "listen = '10.0.0.6:2'"] {
        assert!(converge(&mut host, dsl).is_empty() && plan(&host, dsl, None).problems.is_empty());
    }
}

#[test]
fn the_rules_of_the_operator_and_of_other_nodes_stay() {
    let mut host = host(&["10.0.0.5/24", "10.0.1.5/24"]);
    host.routes.push(Route {
        table: 7,
        ..default_route(1, "10.0.1.1", 0)
    });
    for (selector, table, is_ours) in [
        (Selector::From("10.0.1.0/24".parse().unwrap()), 7, false),
        (Selector::SpecificRoutes, MAIN_TABLE, true),
        (Selector::From(ip("10.0.1.6").into()), 201, true),
    ] {
        host.rules.push(Rule {
            family: Family::V4,
            selector,
            table,
            is_ours,
        });
    }
    assert!(converge(&mut host, DSL).is_empty());
}

#[test]
fn a_device_is_followed_to_its_new_addresses_in_both_families() {
    let mobile = "listen = '0.0.0.0:2', device = 'eth1'";
    let mut host = host(&["10.0.0.5/24", "10.0.1.5/24"]);
    host.neighbours.insert(("eth1".into(), ip("10.0.1.1")), "m".into());
    assert_eq!(converge(&mut host, mobile)[3], "ip rule add oif eth1 table 101");
    host.devices[1].addresses = vec!["10.9.0.7/24".parse().unwrap(), "2001:db8::7/64".parse().unwrap()];
    host.routes.extend([
        default_route(1, "10.9.0.129", 700),
        default_route(0, "fe80::1", 1024),
        default_route(1, "fe80::1", 1024),
    ]);
    let commands = converge(&mut host, mobile).join("\n");
    for part in [
        "via 10.9.0.129",
        "del from 10.0.1.5",
        "add from 10.9.0.7",
        "-6 rule add from 2001:db8::7",
    ] {
        assert!(commands.contains(part), "{commands}");
    }
}

#[test]
fn the_floating_address_answers_through_either_router_of_its_lan() {
    let mut host = host(&["10.0.0.5/24 10.0.0.6/24"]);
    host.neighbours.insert(("eth0".into(), ip("10.0.0.2")), "m".into());
    let plan = plan(&host, "listen = '10.0.0.6:2', gateway = '10.0.0.2'", Some("10.0.0.9"));
    assert_eq!(plan.marks, [("m".to_owned(), 101)]);
    assert_eq!(plan.rules[0].selector, Selector::Mark(101));
}
