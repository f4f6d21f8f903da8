"""Prints the tables of docs/operations/sizing.md, from measured costs and assumptions about the users."""

import argparse
import dataclasses
import json
import math
from pathlib import Path

import figures

Costs = figures.Rows

USER_COUNTS: list[float] = [50, 500, 5_000, 50_000]
# node/tests/performance/test_user_cost.py sums each cost over this many nodes.
MEASURED_NODES = 3
REPLICAS_MAX = 5
# From docs/reference/configuration.md, with redb and the default cache_mib.
BASE_MEMORY_BYTES = 512e6
SEARCH_MEMORY_BYTES = 24
VIEW_MEMORY_BYTES = 105
# The log, the blob journal, the trace, and the free space that the indexer needs.
BASE_DISK_BYTES = 3e9


@dataclasses.dataclass(frozen=True)
class Assumptions:
    """Each is also an option. Counts are per user."""

    stored_messages: float = 10_000
    inbox_messages: float = 2_000
    message_kb: float = 75
    daily_messages: float = 100
    peak_hour_share: float = 0.2
    devices: float = 2
    node_disk_gb: float = 4_000


@dataclasses.dataclass(frozen=True)
class Size:
    """All but `nodes` are per node."""

    nodes: int
    disk_gb: float
    memory_gb: float
    cores: float
    cluster_mbit: float
    client_mbit: float


def size(users: float, costs: Costs, assumed: Assumptions) -> Size:
    """The smallest site whose disks hold the mail, and its load in the peak hour."""
    delivery, fetch, account = costs["delivery"], costs["fetch"], costs["account"]
    scale = max(1, assumed.message_kb * 1000 / fetch["message_bytes"])
    messages = users * assumed.stored_messages
    copy_bytes = messages * scale * delivery["disk_bytes"] / MEASURED_NODES
    fixed_bytes = BASE_DISK_BYTES + users * account["disk_bytes"] / MEASURED_NODES
    room = assumed.node_disk_gb * 1e9 - fixed_bytes
    if room <= 0:
        raise ValueError(f"--node-disk-gb must be above {fixed_bytes / 1e9:.1f}")
    nodes = MEASURED_NODES if copy_bytes <= room else math.ceil(REPLICAS_MAX * copy_bytes / room)
    replicas = min(nodes, REPLICAS_MAX)
    rate = users * assumed.daily_messages * assumed.peak_hour_share / 3600
    sessions = users * assumed.devices / nodes
    client_bytes = rate * (1 + assumed.devices) * assumed.message_kb * 1000 / nodes

    def mail_cost(key: str) -> float:
        return rate * scale * (delivery[key] + assumed.devices * fetch[key]) / nodes

    cpu_ms = mail_cost("cpu_ms") * replicas / MEASURED_NODES + sessions * costs["first_login"]["cpu_ms"] / 3600
    replicated_bytes = mail_cost("network_bytes") * (replicas - 1) / (MEASURED_NODES - 1)
    forwarded_bytes = client_bytes * (1 - replicas / nodes)
    session_bytes = costs["connection"]["memory_bytes"] + assumed.inbox_messages * VIEW_MEMORY_BYTES
    search_bytes = messages * replicas / nodes * SEARCH_MEMORY_BYTES
    idle = {key: value / MEASURED_NODES for key, value in costs["idle_second"].items()}
    return Size(
        nodes=nodes,
        disk_gb=(fixed_bytes + copy_bytes * replicas / nodes) / 1e9,
        memory_gb=(BASE_MEMORY_BYTES + search_bytes + sessions * session_bytes) / 1e9,
        cores=(idle["cpu_ms"] + cpu_ms) / 1000,
        cluster_mbit=(idle["network_bytes"] + replicated_bytes + forwarded_bytes) * 8 / 1e6,
        client_mbit=client_bytes * 8 / 1e6,
    )


def size_table(user_counts: list[float], costs: Costs, assumed: Assumptions) -> str:
    lines = ["| Users | Nodes | Disk | Memory | Cores | To other nodes | Clients and SMTP |", "| --- " * 7 + "|"]
    for users in user_counts:
        row = size(users, costs, assumed)
        lines.append(
            f"| {users:,.0f} | {row.nodes} | {row.disk_gb:,.0f} GB | {row.memory_gb:.1f} GB | {row.cores:.2f} "
            f"| {row.cluster_mbit:.1f} Mbit/s | {row.client_mbit:.1f} Mbit/s |"
        )
    return "\n".join(lines)


def default_size_table(costs: Costs) -> str:
    return size_table(USER_COUNTS, costs, Assumptions())


def cost_table(costs: Costs) -> str:
    lines = ["| Unit | CPU | Disk | Memory | Between nodes |", "| --- " * 5 + "|"]
    # The columns that are left out show only caches that fill, or noise.
    for name, label, shown in (
        ("idle_second", "An idle second", "network"),
        ("account", "A new account", "disk network"),
        ("first_login", "A login that hashes the password", ""),
        ("connection", "A further login, SELECT and IDLE", "memory network"),
        ("delivery", f"A delivered message of {costs['fetch']['message_bytes'] / 1000:.0f} kB", "disk network"),
        ("fetch", "A FETCH that marks it as seen", "network"),
    ):
        cost, columns = costs[name], ("disk", "memory", "network")
        cells = [f" {cost[f'{column}_bytes'] / 1000:.1f} kB " if column in shown else " " for column in columns]
        lines.append(f"| {label} | {cost['cpu_ms']:.1f} ms |{'|'.join(cells)}|")
    return "\n".join(lines)


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return float(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=positive, nargs="+", default=USER_COUNTS)
    parser.add_argument("--costs", type=Path, default=figures.MEASURED / "costs.json", help="measured costs")
    defaults = dataclasses.asdict(Assumptions())
    for name, default in defaults.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=positive, default=default, help=f"default: {default}")
    args = parser.parse_args()
    assumed = Assumptions(**{name: getattr(args, name) for name in defaults})
    try:
        costs = json.loads(args.costs.read_text())
        print(size_table(args.users, costs, assumed), cost_table(costs), sep="\n\n")
    except (OSError, ValueError) as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
