# Everything one does here; `make` alone lists it. On a fresh Debian 12 with a Rust toolchain, as root, each target installs the
# packages that it needs and that are missing (scripts/setup).

SHELL := /bin/bash
.DEFAULT_GOAL := help

# Nobody edits between CI's steps: without incremental compilation builds take less time and room.
export CARGO_INCREMENTAL := 0
export PATH := $(PATH):/usr/local/sbin:/usr/sbin:/sbin

PREFIX ?= /usr/local
DESTDIR ?=
UNITDIR ?= /lib/systemd/system
TARGET := $(or $(CARGO_TARGET_DIR),target)

# The modules of the tests that keep a core busy for a long time. A module named `slow` has such tests of an otherwise quick topic.
SLOW_MODULES := kill_points simulation::tests size tests::crashes wear \
	clients::compose clients::testcontainers services::endurance services::real_software \
	dashboard::administration dashboard::data dashboard::delivery dashboard::sign_in dashboard::stacks dashboard::traffic \
	data::databases data::defaults data::freezes data::peers data::verification \
	networks::clusters networks::published_ports::availability networks::trace networks::underlay \
	stacks::data::second_day stacks::example stacks::images::builds stacks::import stacks::lives stacks::postgres stacks::settings \
	swarm::adding swarm::conditions swarm::histories swarm::idle swarm::notifications swarm::remote_upgrade swarm::role_changes \
	swarm::scale swarm::system_updates
# A filter for the tests in these modules.
in_modules = test(/^($(subst $() ,|,$(strip $(1))))::/)
SLOW_TESTS := $(call in_modules,$(SLOW_MODULES)) | test(::slow::) | test(/(^|::)in_a_guest$$/) | binary(churn)

.PHONY: help
help: ## List these targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: demo
demo: ## Show a swarm of three hosts on this machine (KEEP=1 leaves it running)
	@scripts/demo $(if $(filter-out 0,$(KEEP)),--keep)

.PHONY: demo-clean
demo-clean: ## Remove what `make demo KEEP=1` left running
	@scripts/demo --clean

.PHONY: build
build: ## Build programs and tests for development
	@scripts/setup build
	cargo build --locked --workspace --bins --tests

.PHONY: test
test: build ## Run the tests (root: they make namespaces, devices and containers)
	@scripts/setup run demo test
	cargo nextest run --locked --workspace -E 'not ($(SLOW_TESTS))'
	cargo test --locked --workspace --doc

.PHONY: test-slow
test-slow: build test-install ## Run the slow tests: guests, simulations, crashes at every step, real databases
	@scripts/setup run demo test slow
	cargo nextest run --locked --workspace --profile slow -E '$(SLOW_TESTS)'

.PHONY: test-install
test-install: ## Test the packages and install.sh with dpkg, apt, rpm and dnf (NAME=<part of a case's name>)
	@scripts/setup build demo package install
	dist/tests/run $(NAME)

.PHONY: story
story: build ## Run the stories whose name contains NAME, each in a lab of its own, and show their output
	@scripts/setup run demo test slow
	"$$(scripts/test-binary stories)" --include-ignored --nocapture $(or $(NAME),$(error give NAME=<part of a story's name>))

.PHONY: durability
durability: build ## Move, restore, fail over and rewind real databases, with kills and power cuts (ROUNDS=100 SEED=<number>)
	@scripts/setup run demo test slow
	ROUNDS=$(or $(ROUNDS),100) SEED=$(or $(SEED),$$(date +%s)) \
		cargo test --locked --workspace --bins --tests --quiet -- --ignored --nocapture --test-threads=3 data::databases::
	cargo test --locked --workspace --bins --tests --quiet -- --ignored data::recovery:: data::verification::

.PHONY: golden
golden: build ## Rewrite the golden files and the generated reference from what the binaries print
	@scripts/setup run demo
	UPDATE_EXPECT=1 cargo test --locked --workspace --bins --tests --quiet -- golden:: the_reference_lists_the_differences \
		the_reference_has_

.PHONY: screenshots
screenshots: ## Take screenshots of every page of the dashboard, in target/tmp/screenshots
	@scripts/setup screenshots
	@$(MAKE) --no-print-directory story NAME=dashboard::screenshots

SEEDS ?= 10000..15000

.PHONY: sim
sim: ## Simulate managers and leases with thousands of seeds (SEEDS=<first>..<end>); some are part of the tests
	SWARMD_SIM_SEEDS=$(SEEDS) cargo test --locked -p raft-store --lib --config profile.dev.package.raft-store.opt-level=1 \
		--config profile.dev.package.validit.debug-assertions=true -- --exact simulation::tests::many --ignored --nocapture
	SWARMD_SIM_SEEDS=$(SEEDS) cargo test --locked -p lease --test simulation --config profile.dev.package.lease.opt-level=2

HOST_SEEDS ?= 0..3

.PHONY: robustness
robustness: SEEDS = 10000..12000
robustness: build ## Play the table of data, thousands of random histories (SEEDS=<first>..<end>), and some on real hosts (HOST_SEEDS=)
	@scripts/setup run demo test slow
	cargo nextest run --locked --workspace --run-ignored all -E 'package(robustness) & test(/^table::/)'
	SEEDS=$(SEEDS) cargo test --locked --workspace --bins --tests --quiet -- --ignored --nocapture --exact many_histories_keep_the_invariants
	HOST_SEEDS=$(HOST_SEEDS) cargo test --locked --workspace --bins --tests --quiet -- --ignored --nocapture --test-threads=1 \
		::robustness::

# The tests that reach each executor of the manager.
REPEATED_MODULES := features::copies features::upgrades networks::routes::acme::lifecycle data::backups data::verification \
	side_by_side::with_followed_stacks

.PHONY: repeats
repeats: build ## Prove that each step of each executor is safe to repeat
	@scripts/setup run demo test slow
	scripts/repeat-steps cargo nextest run --locked --workspace -E '$(call in_modules,$(REPEATED_MODULES)) - test(::slow::)'

FUZZ_SECONDS ?= 30

.PHONY: fuzz
fuzz: ## Fuzz the parsers (FUZZ_SECONDS=<for each target>, FUZZ_TARGETS="<name> ...")
	@scripts/setup build fuzz
	@e2e/fuzz/run $(FUZZ_SECONDS) $(FUZZ_TARGETS)

.PHONY: seccomp
seccomp: ## Compare the seccomp profile of containers with Docker's newest (PROFILE=<its default.json>)
	SWARMD_SECCOMP_PROFILE=$(abspath $(PROFILE)) cargo test --locked -p engine --lib -- \
		--exact runtime::spec::seccomp::tests::docker_allows_the_same --ignored

.PHONY: firewalls
firewalls: build ## Run a swarm beside the real Docker, ufw and firewalld, in emulated guests (takes minutes)
	@scripts/setup run demo test slow firewalls
	cargo test --locked --workspace --bins --tests --quiet -- --ignored --test-threads=1 firewalls::

.PHONY: old-kernel
old-kernel: build ## Test networks on Linux 5.10 with an old nft, and with nft 1.1 (takes minutes; NFT=<an old nft>)
	@scripts/setup run demo test slow
	scripts/try-old-kernel "$$(scripts/test-binary kernel)" "$$(scripts/test-binary stories)"

RELEASE ?= $(TARGET)/dist-files/swarmd-$(shell scripts/packaging/version)

.PHONY: arm64-guest
arm64-guest: build ## Let an emulated arm64 node serve in an x86-64 swarm (after `make dist`, or RELEASE=<folder>)
	@scripts/setup run demo test slow machine arm64-guest
	scripts/arm64-guest/run "$(RELEASE)"

.PHONY: systems
systems: old-kernel system-container selinux arm64-guest ## Run the stand-ins for other systems (slow; after `make dist`)

.PHONY: relays
relays: build ## Let a WireGuard swarm on IPv6 lose its relay, in an emulated guest (takes minutes)
	@scripts/setup run demo test slow
	cargo test --locked --workspace --bins --tests --quiet -- --ignored --nocapture networks::relays::

.PHONY: system-container
system-container: build ## Run a node in a user namespace with cgroup v2 and encryption, in an emulated guest
	@scripts/setup run demo test slow
	cargo test --locked --workspace --bins --tests --quiet -- --ignored networks::system_container::

.PHONY: buildkit
buildkit: build ## Build images with the real BuildKit (needs buildkitd, buildctl and docker-buildx on the PATH)
	@scripts/setup run demo test
	@hash buildkitd buildctl docker-buildx
	cargo test --locked --workspace --bins --tests --quiet -- --ignored builds::buildkit::

# The releases 0.1.0, 0.2.0, 0.3.0, 0.4.0 and 0.5.0.
FROM ?= b4bea57 f67cb850 439ad38e 33ad4ea0 33d6797d

.PHONY: upgrade
upgrade: build ## Upgrade a swarm node by node from each release, with tasks running (FROM=<revision>)
	@scripts/setup run demo test slow package
	scripts/try-upgrade $(FROM)

.PHONY: freeze
freeze: build ## Freeze the data that the newest release writes, in e2e/releases (FROM=<revision>)
	@scripts/setup run demo test
	earlier=$$(scripts/build-revision $(lastword $(FROM))) && \
		SWARMD_BINARIES=$$earlier/bin "$$(scripts/test-binary stories)" --ignored --nocapture frozen::freeze::

.PHONY: machine
machine: build ## Install, upgrade and remove the shipped files on emulated servers (slow; RELEASE=<folder>, PARTS=, KEEP=1)
	@scripts/setup run demo test slow package machine
	$(if $(filter file,$(origin RELEASE)),$(MAKE) dist ARCH=amd64)
	scripts/machine/prepare $(lastword $(FROM)) "$(RELEASE)"
	scripts/machine/run $(if $(filter-out 0,$(KEEP)),playground::start,$(or $(PARTS),first_swarm by_hand signatures server standby))

.PHONY: machine-clean
machine-clean: ## Remove what `make machine KEEP=1` left running
	scripts/machine/run playground::remove

.PHONY: selinux
selinux: build ## Use the Debian package on an emulated server with SELinux enforcing and NetworkManager (slow)
	@scripts/setup run demo test slow package machine
	scripts/selinux/run

# The engine's tests with a real containerd, and the stories about containers, mounts, exec and restarts.
RUNTIME_TESTS := binary(runtime) | package(e2e) & test(/^(services::(endurance|health)|local::(containers|processes)|swarm::restart)::|^side_by_side::(on_one_host|with_secrets)/)

.PHONY: runtimes
runtimes: build ## Test containers with containerd 1.7 and 2, the newest runc, and crun (needs micromamba)
	@scripts/setup run demo test
	scripts/try-runtimes cargo nextest run --locked --workspace -E '$(RUNTIME_TESTS)'

.PHONY: verify
verify: format-check lint lint-scripts deny test test-slow arm64 macos ## What CI checks, the slow tests and the check for ARM; changes no file

.PHONY: ci
ci: ## What CI checks; it also installs and removes the package, so use a machine that is thrown away
	.ci/run

.PHONY: arm64
arm64: ## Type-check the libraries and programs for 64-bit ARM
	@scripts/setup build arm64
	scripts/check-arm64

.PHONY: macos
macos: ## Type-check swarmctl for macOS
	@scripts/setup build
	scripts/check-macos

.PHONY: format-check
format-check:
	cargo fmt --all --check

.PHONY: lint
lint:
	@scripts/setup build
	cargo clippy --locked --workspace --all-targets -- -D warnings

.PHONY: lint-scripts
lint-scripts:
	@scripts/setup lint
	npm --prefix swarmd/dashboard run check
	scripts/lint-shell
	scripts/lint-python

.PHONY: deny
deny:
	@scripts/setup build lint
	cargo deny --locked check licenses bans sources
	cargo machete

.PHONY: advisories
advisories: ## Look up the dependencies in RustSec's database, which this downloads
	@scripts/setup build lint
	cargo deny --locked check advisories

.PHONY: fix
fix: ## Format, and apply the linters' automatic fixes
	@scripts/setup build lint
	npm --prefix swarmd/dashboard run fix
	cargo fmt --all
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

BENCHES ?= creates snapshot data_path esp converge services stacks delivery logs first_request memory engine_api fleet leaderless \
	failover without_managers wireguard policy routes ingress prefer_local port_forward dns volumes

# Builds the lab's binaries and one benchmark, and runs it.
package_of = $(if $(wildcard swarmd/benches/$(1).rs),swarmd,e2e)
study = cargo build --release --locked -p $(package_of) --bins --bench $(1) && cargo bench --locked -p $(package_of) --bench $(1) -- --study

# The manual's figures describe the binaries that we ship.
.PHONY: bench
bench: export SWARMD_BINARIES = $(abspath $(TARGET))/$(shell rustc --print host-tuple)/dist
bench: ## Measure against Docker, etcd and others, and write docs/reference/benchmarks.md (BENCHES="<name> ...")
	@scripts/setup build run demo test slow bench
	$(MAKE) dist ARCH=$(shell dpkg --print-architecture)
	@mkdir -p $(TARGET)/bench
	cargo build --release --locked -p e2e --bins $(BENCHES:%=--bench %) \
		--message-format json-render-diagnostics >$(TARGET)/bench/build.json
	$(TARGET)/release/bench $(TARGET)/bench $(BENCHES)

.PHONY: study
study: release ## Run the benchmark NAME with all its parts, and only print the results
	@scripts/setup build run demo test slow bench
	$(call study,$(or $(NAME),$(error give NAME=<a benchmark>)))

.PHONY: fleet
fleet: export SWARMD_FLEET_NODES = $(NODES)
fleet: export SWARMD_FLEET_TASKS = $(TASKS)
fleet: export SWARMD_FLEET_MANAGERS = $(MANAGERS)
fleet: export SWARMD_FLEET_PARALLELISM = $(PARALLELISM)
fleet: export SWARMD_FLEET_STEPS = $(STEPS)
fleet: release ## Measure managers with simulated workers (NODES=100 TASKS=10000 MANAGERS=1 STEPS=<names>)
	@scripts/setup build run demo test
	$(call study,fleet)

MINUTES ?= 20

.PHONY: soak
soak: export SWARMD_SOAK_MINUTES = $(MINUTES)
soak: release ## Let 1,000 tasks fail while leaders, containerd and shims are killed, and look for leaks (MINUTES=20)
	@scripts/setup build run demo
	$(call study,soak)

.PHONY: release
release: ## Build the programs for use, in target/release
	@scripts/setup build
	cargo build --locked --release -p swarmd

.PHONY: install
install: release ## Install programs, unit, manual pages and completions (PREFIX, DESTDIR, UNITDIR)
	scripts/install $(TARGET)/release "$(DESTDIR)" $(PREFIX) $(UNITDIR)

.PHONY: cargo-install
cargo-install: build ## Run the demo after `cargo install`, from the checkout and from a git URL (slow; FLAGS=--debug)
	@scripts/setup run demo
	scripts/try-cargo-install $(FLAGS)

ARCH ?= amd64 arm64 darwin-amd64 darwin-arm64

.PHONY: dist
dist: ## Build and sign the files of a release, in target/dist-files (slow; ARCH="<platform> ...", SIGNING_KEY=<file>|none)
	@scripts/setup build package dist
	scripts/dist $(ARCH)

.PHONY: reproduce
reproduce: ## Build a release again in another folder, and compare the files (slow; after `make dist`, or RELEASE=<folder>)
	@scripts/setup build package dist
	scripts/reproduce "$(RELEASE)" $(ARCH)

.PHONY: sign
sign: ## Sign a release that was built elsewhere (RELEASE=<folder>, SIGNING_KEY=<file>)
	@scripts/setup package
	scripts/sign "$(RELEASE)"

.PHONY: draft-release
draft-release: ## Attach a release's files to a draft on GitHub (RELEASE=<folder>)
	scripts/draft-release "$(RELEASE)"

.PHONY: package
package: release ## Build a Debian package for systems like this one, in target/package
	@scripts/setup build package
	FORMATS=deb scripts/package $(TARGET)/release $(TARGET)/package
	scripts/sign $(TARGET)/package
