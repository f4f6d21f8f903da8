"""The third-party code in the binary: the crates that it is built from, and the entries of bundled.toml.

`notices TARGET` prints Everpost's licences, and each component with its licence texts.
`names TARGET` needs no cargo. It prints the same, but with only the names of all crates in Cargo.lock.
`sbom TARGET` reads syft's CycloneDX document of Cargo.lock, and prints it with only these components.
"""

import argparse
import json
import re
import subprocess
import sys
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
LICENSE_NAME = re.compile(r"licen[sc]e|^(copying|copyright|notice)", re.IGNORECASE)
# These folders of a crate are not compiled into the binary.
NOT_SHIPPED = {"tests", "benches", "examples", "resources", ".github"}
RULE = "=" * 79


@dataclass
class Component:
    name: str
    license: str
    version: str = ""
    type: str = "library"
    purl: str = ""
    note: str = ""
    texts: list[str] = field(default_factory=list)

    @property
    def title(self) -> str:
        return f"{self.name} {self.version}".strip()


def cargo(*arguments: str) -> str:
    done = subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(f"cannot list the third-party crates: cargo {arguments[0]} failed")
    return done.stdout


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def license_texts(package: dict[str, Any]) -> list[str]:
    """The crate's licence files, with those of the C libraries and tables that it contains."""
    folder = Path(package["manifest_path"]).parent
    texts = []
    for path in sorted(folder.rglob("*")):
        parts = path.relative_to(folder).parts
        is_notice = any(LICENSE_NAME.search(part) for part in parts[-2:]) and path.suffix not in (".rs", ".py")
        if is_notice and NOT_SHIPPED.isdisjoint(parts) and path.is_file():
            texts.append(read(path))
    return texts


def crate(package: dict[str, Any], others: list[dict[str, Any]]) -> Component:
    name, version, repository = package["name"], package["version"], package["repository"]
    # Old manifests write "MIT/Apache-2.0".
    expression = re.sub(r" */ *", " OR ", package["license"] or "")
    note = f"Source: https://crates.io/crates/{name}/{version}"
    texts = license_texts(package)
    if not texts:
        # Some crates are published without the file of their repository.
        siblings = (it for it in others if repository and it["repository"] == repository)
        texts = next(filter(None, map(license_texts, siblings)), [])
        if not texts and "Apache-2.0" in expression.split(" OR "):
            texts = [read(ROOT / "LICENSE-APACHE")]
        if package["authors"]:
            note += f"\nAuthors: {', '.join(package['authors'])}"
    if not texts or not expression:
        sys.exit(f"cannot find the licence of the crate {name} {version}; use a version that includes it")
    return Component(name, expression, version, purl=f"pkg:cargo/{name}@{version}", note=note, texts=texts)


def crates(target: str) -> list[Component]:
    # `cargo metadata` alone would add what the features of the tests pull in.
    tree = cargo("tree", "--package=everpost", "--edges=normal", "--prefix=none", f"--target={target}")
    used = set(re.findall(r"(?m)^(\S+) v(\S+)", tree))
    packages = json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={target}"))["packages"]
    packages = [it for it in packages if it["source"] and (it["name"], it["version"]) in used]
    return sorted((crate(it, packages) for it in packages), key=lambda it: it.title)


def locked() -> list[Component]:
    """Also has the crates of the tests and of other systems."""
    packages = [it for it in tomllib.loads(read(ROOT / "Cargo.lock"))["package"] if "source" in it]
    address = "see https://crates.io/crates/{name}/{version}"
    return [Component(it["name"], address.format_map(it), it["version"]) for it in packages]


def bundled() -> list[Component]:
    components = []
    for entry in tomllib.loads(read(ROOT / "packaging/bundled.toml"))["component"]:
        entry.pop("files", None)
        texts = [read(ROOT / entry.pop("text"))] if "text" in entry else []
        components.append(Component(**entry, texts=texts))
    return components


def notices(components: list[Component]) -> str:
    """Many crates have the same text, so each text is printed once and has a number."""
    numbers: dict[str, int] = {}
    lines = ["Everpost is under the MIT License or the Apache License 2.0, at your choice."]
    lines += [read(ROOT / "LICENSE-MIT"), read(ROOT / "LICENSE-APACHE")]
    lines.append(f"{RULE}\nEverpost contains the following code and data. The numbered texts follow the list.")
    for it in components:
        texts = ", ".join(str(numbers.setdefault(text, len(numbers) + 1)) for text in dict.fromkeys(it.texts))
        lines.append(
            "\n".join(filter(None, [it.title, f"Licence: {it.license}", texts and f"Texts: {texts}", it.note]))
        )
    lines += [f"{RULE}\nText {number}\n\n{text}" for text, number in numbers.items()]
    return "\n\n".join(lines) + "\n"


def sbom(document: dict[str, Any], components: list[Component]) -> dict[str, Any]:
    """Cargo.lock also has the crates of the tests and of other systems, and no licences."""
    scanned = {(it["name"], it.get("version")): it for it in document["components"]}
    document["components"] = []
    for it in components:
        own = {"bom-ref": it.purl or it.name, "type": it.type, "name": it.name, "version": it.version, "purl": it.purl}
        entry = scanned.get((it.name, it.version)) or {key: value for key, value in own.items() if value}
        document["components"].append({**entry, "licenses": [{"expression": it.license}]})
    kept = {it["bom-ref"] for it in document["components"]}
    document["dependencies"] = [
        {**it, "dependsOn": [ref for ref in it.get("dependsOn", []) if ref in kept]}
        for it in document.get("dependencies", [])
        if it["ref"] in kept
    ]
    document["metadata"]["component"]["type"] = "application"
    return document


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("output", choices=["notices", "names", "sbom"])
    parser.add_argument("target", help="a Rust target triple")
    args = parser.parse_args()
    components = bundled() + (locked() if args.output == "names" else crates(args.target))
    text = json.dumps(sbom(json.load(sys.stdin), components)) if args.output == "sbom" else notices(components)
    sys.stdout.buffer.write(text.encode())


if __name__ == "__main__":
    main()
