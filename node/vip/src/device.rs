//! The network device in whose LAN the floating address lies: ARP on it, and lending it the address (Linux, rtnetlink(7)).

use std::io::{self, ErrorKind, Read};
use std::net::Ipv4Addr;
use std::time::Duration;

use core_types::limits::FLOATING_PACKETS_MAX;
use pnet_datalink::{Channel, ChannelType, DataLinkReceiver, DataLinkSender, MacAddr, NetworkInterface};
use socket2::{Socket, Type};

use super::Health;
use super::arp::{self, Mac, Said};
use super::claim::LIFETIME;

/// Gives the address back when it is dropped.
pub(super) struct Device {
    address: Ipv4Addr,
    index: u32,
    mac: Mac,
    sender: Box<dyn DataLinkSender>,
    receiver: Box<dyn DataLinkReceiver>,
    kernel: Socket,
    holds: bool,
}

impl Device {
    pub(super) fn open(address: Ipv4Addr) -> io::Result<Self> {
        if !cfg!(target_os = "linux") {
            return Err(io::Error::other("floating addresses are supported on Linux only"));
        }
        let (mut interface, mac) = find(address, false)?;
        // The channel sends to this one.
        interface.mac = Some(MacAddr::broadcast());
        let config = pnet_datalink::Config {
            channel_type: ChannelType::Layer3(ETH_P_ARP),
            read_timeout: Some(Duration::ZERO),
            write_timeout: Some(Duration::ZERO),
            promiscuous: false,
            ..pnet_datalink::Config::default()
        };
        let Channel::Ethernet(sender, receiver) = pnet_datalink::channel(&interface, config)? else {
            return Err(io::Error::other("its network device is not an Ethernet device"));
        };
        let kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, None)?;
        // The answer is there when the request has been sent.
        kernel.set_nonblocking(true)?;
        let mut device = Self {
            address,
            index: interface.index,
            mac,
            sender,
            receiver,
            kernel,
            holds: false,
        };
        // There is nothing to release; but that this process may not is better known before it is needed.
        device.release()?;
        Ok(device)
    }

    pub(super) const fn mac(&self) -> Mac {
        self.mac
    }

    /// What was said of the address since the last call.
    pub(super) fn heard(&mut self) -> io::Result<Vec<(Mac, Said)>> {
        let mut heard = Vec::new();
        for _ in 0..FLOATING_PACKETS_MAX {
            match self.receiver.next() {
                Ok(packet) => heard.extend(arp::read(packet, self.address)),
                Err(error) if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::Interrupted) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(heard)
    }

    pub(super) fn probe(&mut self) -> io::Result<()> {
        self.say(&arp::probe(self.mac, self.address))
    }

    pub(super) fn report(&mut self, health: Health) -> io::Result<()> {
        self.say(&arp::report(self.mac, self.address, health))
    }

    pub(super) fn hold(&mut self) -> io::Result<()> {
        let (interface, mac) = find(self.address, self.holds)?;
        if (interface.index, mac) != (self.index, self.mac) {
            return Err(io::Error::other("its device has changed"));
        }
        self.ask(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE)?;
        if !std::mem::replace(&mut self.holds, true) {
            tracing::info!(address = %self.address, device = interface.name, "floating address acquired");
        }
        self.say(&arp::announcement(self.mac, self.address))
    }

    pub(super) fn release(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.holds) {
            tracing::info!(address = %self.address, "floating address released");
        }
        match self.ask(RTM_DELADDR, 0) {
            Err(error) if error.kind() == ErrorKind::AddrNotAvailable => Ok(()),
            done => done,
        }
    }

    fn say(&mut self, packet: &[u8]) -> io::Result<()> {
        match self.sender.send_to(packet, None) {
            // A full queue is no reason to end everybody's sessions; but a probe that did not leave must not count.
            Some(Err(error)) if !self.holds => Err(error),
            _ => Ok(()),
        }
    }

    /// The address has a prefix of 32 bits, so that the system makes no route of it, and begins no connection from it.
    fn ask(&mut self, kind: u16, flags: u16) -> io::Result<()> {
        let lifetimes = [LIFETIME, LIFETIME, 0, 0].map(u32::to_ne_bytes);
        let request = [
            // nlmsghdr: length, kind, flags, number and sender.
            60_u32.to_ne_bytes().as_slice(),
            [kind, flags | NLM_F_REQUEST | NLM_F_ACK, 0, 0, 0, 0]
                .map(u16::to_ne_bytes)
                .as_flattened(),
            // ifaddrmsg: family, prefix, flags, scope, device.
            &[AF_INET, 32, 0, 0],
            &self.index.to_ne_bytes(),
            // Attributes, each behind its length and kind.
            [8, IFA_LOCAL].map(u16::to_ne_bytes).as_flattened(),
            &self.address.octets(),
            [8, IFA_ADDRESS].map(u16::to_ne_bytes).as_flattened(),
            &self.address.octets(),
            [20, IFA_CACHEINFO].map(u16::to_ne_bytes).as_flattened(),
            lifetimes.as_flattened(),
        ]
        .concat();
        self.kernel.send(&request)?;
        // nlmsghdr and the negative number of the error; the rest of the datagram is dropped.
        let mut answer = [0; 20];
        self.kernel.read_exact(&mut answer)?;
        let [.., a, b, c, d] = answer;
        match i32::from_ne_bytes([a, b, c, d]) {
            0 => Ok(()),
            error => Err(io::Error::from_raw_os_error(error.saturating_neg())),
        }
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        if self.holds {
            // Otherwise it runs out.
            let _ = self.release();
        }
    }
}

/// Whether any device of this machine has the address.
pub(super) fn is_assigned(address: Ipv4Addr) -> bool {
    has_address(&pnet_datalink::interfaces(), address)
}

fn has_address(interfaces: &[NetworkInterface], address: Ipv4Addr) -> bool {
    let mut addresses = interfaces.iter().flat_map(|interface| &interface.ips);
    addresses.any(|own| own.ip() == address)
}

/// The device for the address. The machine has to have the address if this process lent it, and else not: one that somebody else gave it is
/// never touched, and one that ran out may be another node's by now.
fn find(address: Ipv4Addr, is_lent: bool) -> io::Result<(NetworkInterface, Mac)> {
    let all = pnet_datalink::interfaces();
    match (has_address(&all, address), is_lent) {
        (true, false) => return Err(io::Error::other("this machine already has it")),
        (false, true) => return Err(io::Error::other("its lease expired, or it was removed from the device")),
        _ => {}
    }
    let found = all.into_iter().find_map(|one| {
        let is_in_lan = one
            .ips
            .iter()
            .any(|own| own.ip() != address && own.contains(address.into()));
        let mac = one.mac?.octets();
        (is_in_lan && one.is_running() && one.is_broadcast()).then_some((one, mac))
    });
    found.ok_or_else(|| io::Error::other("no network device that is connected has an address in its subnet"))
}

const ETH_P_ARP: u16 = 0x0806;
const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_ACK: u16 = 4;
const NLM_F_REPLACE: u16 = 0x100;
const NLM_F_CREATE: u16 = 0x400;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_CACHEINFO: u16 = 6;
