"""Finds the crates that are linked into the binaries of a release, on any of its systems."""

import json
import re
import subprocess
from pathlib import Path
from typing import NamedTuple, TypedDict

CHECKOUT = Path(__file__).resolve().parents[2]
TARGETS = [
    f"{cpu}-{system}" for cpu in ["x86_64", "aarch64"] for system in ["unknown-linux-gnu", "apple-darwin"]
]


class CrateId(NamedTuple):
    name: str
    version: str


class Crate(TypedDict):
    """A package in the output of `cargo metadata`. Our own have no source."""

    name: str
    version: str
    source: str | None
    license: str | None
    authors: list[str]
    manifest_path: str


def id_of(crate: Crate) -> CrateId:
    return CrateId(crate["name"], crate["version"])


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=CHECKOUT, encoding="utf-8")


def dependencies() -> dict[CrateId, set[CrateId]]:
    """What each linked crate depends on, swarmd first. Only `cargo tree` leaves out the features of tests."""
    targets = [f"--target={target}" for target in TARGETS]
    tree = cargo("tree", "--package=swarmd", "--edges=normal,no-proc-macro", "--prefix=depth", *targets)

    graph: dict[CrateId, set[CrateId]] = {}
    path: list[CrateId] = []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        crate = CrateId(name, version)
        del path[int(depth) :]
        graph.setdefault(crate, set())
        if path:
            graph[path[-1]].add(crate)
        path.append(crate)
    return graph


def describe(wanted: set[CrateId]) -> list[Crate]:
    platforms = [f"--filter-platform={target}" for target in TARGETS]
    crates: list[Crate] = json.loads(cargo("metadata", "--format-version=1", *platforms))["packages"]
    return sorted((crate for crate in crates if id_of(crate) in wanted), key=id_of)
