# Provisionr. `make help` lists the targets.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

BIN      := bin
# A tree without its own .git is an unpacked archive. Ignore any repository in a parent directory, which is unrelated.
COMMIT   := $(if $(wildcard .git),$(shell git describe --always --dirty=.dirty --exclude='*' 2>/dev/null))
VERSION  := $(shell awk 'NF { last = $$1 } END { print last }' internal/version/releases.txt)$(addprefix +,$(COMMIT))
LDFLAGS  := -s -w -X github.com/provisionr/provisionr/internal/version.Version=$(VERSION)
GOBUILD  := go build -trimpath -ldflags='$(LDFLAGS)'
GOARCH   := $(shell go env GOARCH)
TAGS     :=
BUNDLE   := server/console/assets/built/editor.js
NPM_CI   := npm ci --prefer-offline --no-audit --no-fund --no-update-notifier --loglevel=error
HAS_NODE := command -v npm >/dev/null && node -e 'process.exitCode = Number(parseInt(process.versions.node) < 26)' 2>/dev/null
TOOL     := $(CURDIR)/tools/pinned

# Binaries, checks and tests use the same compiler flags, so that they share the build cache. Debugging information is not generated,
# because the linker drops it anyway and omitting it saves a sixth of the compile time.
ALIKE := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(filter-out $(ALIKE),$(GOFLAGS)) $(ALIKE)
ifeq ($(COMMIT),)
GOFLAGS += -buildvcs=false
endif
export CGO_ENABLED := 0
test-race: CGO_ENABLED := 1

# Compiler, linker and checkers need 40 % less time if they collect garbage only at a quarter of the host's memory, or 4 GiB. This
# changes nothing in what they produce.
LAZY := GOGC=off GOMEMLIMIT=$(shell awk '/^MemTotal/ && $$2 < 2^24 { print int($$2 / 4) "KiB"; exit }' /proc/meminfo 2>/dev/null | grep . || echo 4GiB)
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
GOFLAGS += '-toolexec=env $(LAZY)'
endif

# Property tests use a fixed seed in quick runs, so that results are reproducible. test-long uses new seeds.
check test-quick test-slow test-race: export RAPID_SEED ?= 1

# go test, with a record of how long each test took: $(call tests,NAME) ARGUMENTS. Vetting is left to lint.
FORMAT := pkgname
tests = @mkdir -p $(BIN)/tests && $(TOOL) gotestsum --format $(FORMAT) --format-hide-empty-pkg --jsonfile $(BIN)/tests/$(1).json -- -vet=off
test-main-job test-failover test-machine e2e-slow e2e-rest: FORMAT := testname

# help lists each target that has a comment with two hashes, grouped under the nearest heading above the target.
.PHONY: help
help:
	@awk -F':.*## ' '/^##@ /{printf "%s%s\n", n++ ? "\n" : "", substr($$0, 5)} /^[a-z0-9-]+:.*## /{printf "  make %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Start here (root on Debian 12)

.PHONY: demo
demo: ## Boot a proven three-machine ZooKeeper pool on this host
	@tools/demo up

.PHONY: test
test: ## Run the unit tests, the main job on booted machines and a failover (15 minutes at most)
	@if obstacle=$$(tools/can-boot "$${TMPDIR:-/tmp}"); then \
		GOAL=900 tools/stages 'test-quick rootfs' demo-programs test-main-job test-failover; \
	else \
		echo "$$obstacle"; \
		[ "$${CI:-}" != true ] || exit 1; \
		tools/stages test-quick demo-programs test-failover; \
		echo "NOT RUN: the main job on booted machines. $$obstacle"; \
	fi
	@echo "To run the rest too (clouds, virtual machines, the console, the race detector, lint): make test-all"

.PHONY: test-all
test-all: ## Run all that CI runs (about an hour; needs Node.js 26 and Python 3.15, installs some 50 Debian packages)
	@.ci/run

##@ Build

.PHONY: prerequisites
prerequisites: ## Install what building and the demo need (Debian packages)
	@tools/prerequisites

.PHONY: build
build: ## Build the server and CLI, the agent and its helper, into bin/
	@if $(HAS_NODE); then $(MAKE) --silent editor; \
	elif [ -e $(BUNDLE) ]; then echo "Node.js 26 or npm is not installed, so the web console keeps the editor that was bundled earlier"; \
	else echo "Node.js 26 or npm is not installed, so the web console gets a plain editor"; fi
	@$(MAKE) --no-print-directory programs

# The server embeds the console's editor if that has been built.
.PHONY: programs
programs: agent
	@echo "building bin/provisionr (the first time takes a few minutes)"
	@$(GOBUILD) -tags '$(TAGS)' -o $(BIN)/provisionr ./cmd/provisionr
	@$(GOBUILD) -o $(BIN)/provisionr-wireguard-$(GOARCH) ./cmd/provisionr-wireguard

# The demo and `make test` use no cloud, so they build without the cloud SDKs, unless the existing binary was built with them.
.PHONY: demo-build demo-programs
demo-build demo-programs: demo-%:
	@$(MAKE) --no-print-directory $* TAGS=$$([[ $$(go version -m $(BIN)/provisionr 2>/dev/null) == *aws-sdk-go* ]] || echo noclouds)

.PHONY: rootfs
rootfs: prerequisites
	@go run ./server/provider/host/prebuild

.PHONY: agent
agent: ## Build the agent alone
	@echo "building the agent"
	@$(GOBUILD) -o $(BIN)/provisionr-agent-$(GOARCH) ./cmd/provisionr-agent

.PHONY: editor
editor: $(BUNDLE) ## Bundle the console's manifest editor, which the server embeds (needs Node.js 26)

$(BUNDLE): $(wildcard $(addprefix server/console/editor/,*.ts *.json bundle.mjs))
	@$(HAS_NODE) || { echo "the console's editor needs Node.js 26 or newer: install it, with npm" >&2; exit 1; }
	@echo "building the console's editor"
	@cd server/console/editor && $(NPM_CI) --omit=dev >/dev/null && node bundle.mjs

.PHONY: cli
cli: ## Build the command line without the server, into bin/
	@$(GOBUILD) -tags noserver -o $(BIN)/provisionr ./cmd/provisionr

.PHONY: manual
manual: ## Build the manual into a static site with search, in bin/manual/site, and check its links (needs Python 3.15)
	@tools/manual

PLUGINS ?= $(HOME)/.terraform.d/plugins

# The 0.1.0 is the provider's own version, which users' lock files pin.
.PHONY: tofu-provider
tofu-provider: ## Build the provider for OpenTofu and Terraform, into PLUGINS (default: ~/.terraform.d/plugins)
	@cd client/terraform && $(GOBUILD) -o $(abspath $(PLUGINS))/provisionr.internal/provisionr/provisionr/0.1.0/$$(go env GOOS)_$(GOARCH)/terraform-provider-provisionr

.PHONY: libvirt-plugin
libvirt-plugin: ## Build the plugin for libvirt, into bin/
	@cd server/provider/libvirt && $(GOBUILD) -o $(abspath $(BIN))/provisionr-plugin-libvirt

TARGETS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
DIST    ?= dist

.PHONY: release
release: editor ## Build archives, Debian and RPM packages, SBOMs and checksums for TARGETS, into dist/
	@tools/release/run $(DIST) $(VERSION) $(TARGETS)

##@ Develop

.PHONY: check
check: ## Check what has changed since BASE (default: the last commit) within a minute: format, vet, staticcheck, unit tests
	@tools/check $${BASE:-HEAD}

.PHONY: lint
lint: lint-editor ## Check formatting, shellcheck, vet, staticcheck, the editor, and that generated files are current
	@files=$$(tools/sources '*.go' | xargs -0 gofmt -l); test -z "$$files" || { echo "run gofmt -w on:"; echo "$$files"; exit 1; }
	tools/shellcheck
	tools/lint-fixtures
	go vet -tags machine,long,openstack,power ./...
	$(LAZY) $(TOOL) staticcheck -tags machine,long,openstack,power ./...
	cd client/terraform && go vet ./... && $(LAZY) $(TOOL) staticcheck ./...
	cd tools && go vet ./mutate && $(TOOL) staticcheck ./mutate
	@tools/generated-is-current

# Bundling the editor removes the linters from node_modules, so it must run first.
.PHONY: lint-editor
lint-editor: editor
	cd server/console/editor && $(NPM_CI) && npm run --silent lint

.PHONY: generate
generate: ## Generate Go, gRPC, REST, OpenAPI, JSON Schema and the references in docs/
	cd tools && go run ./protogen ..
	go run ./internal/tools/schemagen .
	go run ./internal/tools/eventgen .
	go test ./cmd/provisionr/internal/host -run TestCommandReference -update

.PHONY: vulncheck
vulncheck: ## Look for known vulnerabilities in what is linked (needs the vulnerability database)
	$(TOOL) govulncheck ./...

.PHONY: screenshots
screenshots: test-prerequisites build ## Save the manual's pictures in docs/images, and every page of the console in bin/screenshots (root)
	$(call console,pictures)
	$(call console,screenshots)

##@ Run a part of the tests

.PHONY: test-prerequisites
test-prerequisites: ## Install what `make test-all` needs beyond the demo's packages
	@tools/prerequisites test

# $(call except,A,B) lists the packages that the patterns A match and the patterns B do not. With -find, no module is downloaded.
except = $(filter-out $(shell go list -find $(2)),$(shell go list -find $(1)))

# `make test` leaves out the unit tests that need a cloud's SDK or a program that the demo does not install, and those that take minutes.
CLOUDS := $(addprefix ./server/provider/,aws azure gce hetzner openstack vsphere) ./server/cluster/backup ./cmd/provisionr
NEEDY  := ./agent/transfer ./agent/resource/download ./cloudinit ./server/monitoring/metrics ./server/access/signin
SLOWER := ./e2e/... $(addprefix ./cmd/provisionr/internal/,host released agentdir) ./server/pool/reconcile ./internal/tools/law
LATER  := $(CLOUDS) $(NEEDY) $(SLOWER)

# RACE_FOLLOWS says that test-race will run too, so that its packages need not be tested twice.
.PHONY: test-quick
test-quick: ## Run the unit tests of `make test`
	@echo "compiling and running the unit tests (the first results can take two minutes)"
	$(call tests,quick) -short -tags noclouds $(call except,./...,$(LATER) $(if $(RACE_FOLLOWS),$(CONCURRENT)))

.PHONY: test-main-job test-failover
test-main-job:
	$(call tests,$@) -short -count=1 -tags machine,noclouds -timeout 30m -run '^TestMainJob$$' ./e2e/servers
test-failover:
	$(call tests,$@) -short -count=1 -tags machine,noclouds -run '^TestCluster$$' ./e2e/servers

.PHONY: test-rest
test-rest: ## Run what `make test-all` adds to `make test` (root)
	@tools/stages test-prerequisites build 'test-slow test-race' 'test-machine meanwhile'

# Tests on booted machines mostly wait, so work that has no deadlines runs alongside them.
.PHONY: meanwhile
meanwhile:
	@nice -n 19 $(MAKE) --no-print-directory -j1 lint manual

.PHONY: test-slow
test-slow: ## Run the unit tests that `make test` leaves out, apart from those of test-race
	$(call tests,slow) -short -timeout 20m $(call except,$(LATER),$(CONCURRENT))

# The packages to test with the race detector: those whose goroutines share state. Cloud SDKs are omitted, because compiling them for the
# detector takes longer than all the tests. server/pool/reconcile simulates hours of virtual time, and is left to test-long.
CONCURRENT := ./agent ./agent/converge ./agent/host ./agent/link ./agent/dns/stub ./agent/converge/watch ./agent/converge/confirm ./dnsserver ./dnsserver/transfer \
	./server ./server/api ./server/cluster/ca ./server/cluster ./server/cluster/consensus ./server/network/dnszone ./server/cluster/transport \
	./server/api/rest ./server/machine/session ./server/state ./server/workflow

.PHONY: test-race
test-race: ## Run the concurrent packages under the race detector
	$(call tests,race) -short -race -timeout 20m $(CONCURRENT)

# Provider tests change host settings and compare them afterwards, so they must run one at a time.
PROGRAMS  := ./dnsserver/interop ./agent/resource/pkg ./agent/resource/repo ./agent/resource/swap ./agent/transfer ./agent/resource/backup
PROVIDERS := ./server/provider/host/network ./server/provider/local ./server/provider/qemu/...

.PHONY: test-machine
test-machine: build ## Run the tests that boot real machines (root)
	$(call tests,programs) -short -count=1 -tags machine -timeout 40m -p 2 $(PROGRAMS)
	$(call tests,faults) -short -count=1 -tags machine ./e2e/controlplane
	$(call tests,providers) -short -count=1 -tags machine -timeout 40m -p 1 $(PROVIDERS)
	@$(MAKE) --no-print-directory -j2 e2e-slow e2e-rest
	$(call tests,e2e-heavy) -short -count=1 -tags machine -timeout 40m -p 2 -parallel 1 -run $(HEAVY) ./e2e/clients ./e2e/recipes

# Java and Chromium keep two cores busy and would starve tests with deadlines, so these run last, together.
HEAVY := '^Test(Console|Hadoop)$$'

# These two spend minutes waiting for watchdogs and for an emulated machine, so they start first and run beside all others.
SLOW := '^Test(Lockout|Qemu)$$'

# `make test` and test-slow run these.
ELSEWHERE := '^Test(MainJob|Cluster|AgentsAcceptWhatIsAdmitted)$$'

# This test compares timings, so it finishes before the rest start.
TIMED := '^TestDemo$$'

# The packages that use e2e/harness. Four run at once, each with one test at a time, so the longest must start first.
LONGEST := ./e2e/machines ./e2e/rollouts ./e2e/health ./e2e/clients
BOOTED   = $(LONGEST) $(filter-out $(LONGEST),$(shell . tools/long/verbs.sh; booted_packages))

.PHONY: e2e-slow e2e-rest
e2e-slow:
	$(call tests,$@) -short -count=1 -tags machine -timeout 40m -parallel 2 -run $(SLOW) ./e2e/machines
e2e-rest:
	$(call tests,e2e-timed) -short -count=1 -tags machine -timeout 40m -run $(TIMED) ./e2e/rollouts
	$(call tests,$@) -short -count=1 -tags machine -timeout 40m -p 4 -parallel 1 -skip $(SLOW)'|'$(HEAVY)'|'$(TIMED)'|'$(ELSEWHERE) $(BOOTED)

# The suites of e2e/console: $(call console,SUITE).
console = CONSOLE_SUITE=$(1) go test -count=1 -v -tags machine -timeout 30m -run '^TestConsole$$' ./e2e/clients

.PHONY: test-console
test-console: test-prerequisites build ## Test only the web console, in Chromium (root)
	$(call console,tests)

##@ Test in depth

.PHONY: test-long
test-long: prerequisites build ## Run the tests at full depth on new seeds: the given PARTS, or all that have not passed at this commit (hours)
	@tools/prerequisites long
	@PROGRAMS='$(PROGRAMS)' PROVIDERS='$(PROVIDERS)' MAKEFLAGS=--no-print-directory tools/long/run $(PARTS)

.PHONY: test-long-summary
test-long-summary: ## List the parts of test-long, and at which commit each has passed
	@tools/long/run --summary

.PHONY: released
released: ## Build the earlier versions that the upgrade tests start from, into bin/released/ (needs the git history)
	@tools/released $(BIN)/released

.PHONY: test-releases
test-releases: released test-prerequisites build ## Run the earlier versions' own tests, examples and CLIs against this one (root, long)
	@tools/released-tests $(BIN)/released-tests
	go test -count=1 -tags long -timeout 120m ./e2e/releases

.PHONY: test-jobs
test-jobs: test-prerequisites build ## Run the five jobs of examples/jobs from the console, on booted machines (root, long)
	go test -count=1 -v -tags machine,long -timeout 120m -run TestJobs ./e2e/workflows

.PHONY: test-faults
test-faults: test-prerequisites build ## Check that three servers stay linearizable under FAULTS faults (default 54) from SEED, in CLUSTERS clusters at once (root)
	go test -count=1 -v -tags machine -timeout 0 -run TestFaults ./e2e/controlplane -faults $${FAULTS:-54} -clusters $${CLUSTERS:-1} -seed $${SEED:-1}

.PHONY: test-api
test-api: test-prerequisites ## Check the OpenAPI document with Schemathesis and a generated Python client (long)
	go test -count=1 -v -tags long -timeout 60m -run TestOpenAPI ./server/api

.PHONY: test-s3
test-s3: ## Test backups against a real S3 server (needs SeaweedFS's weed or micromamba on the PATH)
	weed=$$(tools/conda-forge weed seaweedfs=4.18) && PATH=$${weed%/*}:$$PATH go test -count=1 -tags long -run TestSeaweedFS ./server/cluster/backup

.PHONY: test-keycloak
test-keycloak: test-prerequisites ## Test single sign-on with a real Keycloak (long)
	go test -count=1 -tags long -timeout 20m -run TestKeycloak ./cmd/provisionr/internal/host

# The collector is vetted here, because compiling it would slow down lint and with it `make test-all`.
.PHONY: test-collector
test-collector: ## Test traces with a real OpenTelemetry Collector (long)
	go vet -C tools/collector .
	go test -count=1 -tags long -timeout 20m -run TestCollector ./cmd/provisionr/internal/host

# The plugin is checked here for the same reason. TestLibvirt in e2e/machines boots a guest through it.
.PHONY: test-libvirt
test-libvirt: ## Test the libvirt plugin with a real libvirtd, in namespaces (root, long)
	@tools/prerequisites long
	cd server/provider/libvirt && go vet -tags machine . && $(LAZY) $(TOOL) staticcheck -tags machine .
	go test -C server/provider/libvirt -count=1 -tags machine -timeout 40m .

.PHONY: simulate
simulate: ## Run the whole system under faults in virtual time: RUNS runs (default 10) of about an hour from SEED
	tools/simulate/run

.PHONY: walk
walk: ## Let a random operator try features together for FOR (default 10m), after the property tests: new seeds, or SEED
	@tools/properties
	GOGC=800 go test -vet=off -count=1 -v -timeout 0 -run TestSeeds ./e2e/walk -seeds 1 -seed $${SEED:-$$(date +%s)000} -for $${FOR:-10m}

.PHONY: test-power
test-power: build ## Take the power from a virtual machine while packages are installed (root, long)
	go test -count=1 -tags machine,power -timeout 40m -run TestPowerCut ./e2e/machines

.PHONY: test-openstack
test-openstack: prerequisites ## Test the openstack provider on a real control plane, in namespaces (root)
	@tools/openstack test

.PHONY: fault-runs
fault-runs: ## Have FAULT_RUNS pools (default 2000) live through seeded faults at the test servers of the clouds
	@tools/fault-runs $${FAULT_RUNS:-2000}

.PHONY: mutate
mutate: ## Break 80 decisions one at a time, and count how many the short tests notice
	@go run -C tools ./mutate

.PHONY: fuzz
fuzz: ## Fuzz every parser of outside bytes for FUZZTIME each (default 30s)
	@tools/fuzz $${FUZZTIME:-30s}

##@ Measure

.PHONY: bench
bench: bench-agent bench-boot bench-raft bench-launch bench-fleet bench-rollout bench-move bench-backup bench-hadoop bench-workflow bench-console bench-dns ## Run every benchmark

.PHONY: bench-boot
bench-boot: prerequisites build ## Time from apply to a ready and proven pool, beside a shell script (root)
	@tools/bench-boot

.PHONY: bench-agent
bench-agent: prerequisites build ## Measure the agent's memory, idle cost and second converge run (root)
	@tools/bench-agent

.PHONY: bench-converge
bench-converge: prerequisites build ## Measure converging beside Puppet, and how long drift lasts (root)
	@tools/bench-converge/run
	@tools/bench-drift

.PHONY: bench-raft
bench-raft: prerequisites build ## Measure writes and failover beside etcd, and snapshots of a million records (root)
	@tools/bench-raft

.PHONY: bench-dns
bench-dns: prerequisites build ## Measure the DNS server beside NSD and Knot, and how soon changes are answered (root, long)
	@tools/bench-dns/run

.PHONY: bench-launch
bench-launch: ## Measure launches against EC2's token buckets, and the polling of many machines, on a simulated cloud
	@tools/bench-launch

.PHONY: bench-fleet
bench-fleet: $(if $(SERVER),,build) ## Measure a server with SIZES (default "100 1000") simulated machines in POOLS pools
	@tools/bench-fleet

.PHONY: bench-rollout
bench-rollout: prerequisites build ## Measure how soon a change is everywhere, beside restarts by hand and the budget's minimum (root)
	@tools/bench-rollout

.PHONY: bench-move
bench-move: ## Time the stop of PostgreSQL in a move of MIB (default 10240) MiB, beside rsync by hand (root, the package postgresql)
	go test -count=1 -v -tags machine -timeout 60m -run '^$$' -benchtime 1x -bench '^BenchmarkMove$$' ./agent/transfer -args -mib $${MIB:-10240}

.PHONY: bench-backup
bench-backup: test-prerequisites build ## Time a backup of 2 GB, beside restic by hand (root)
	go test -count=1 -v -tags machine,long -timeout 60m -run '^$$' -benchtime 1x -bench '^BenchmarkBackup$$' ./e2e/storage

.PHONY: bench-hadoop
bench-hadoop: test-prerequisites build ## Time from apply to the first finished Hadoop job, beside a shell script (root)
	go test -count=1 -v -tags machine,long -timeout 60m -run '^$$' -benchtime 1x -bench '^BenchmarkHadoop$$' ./e2e/recipes -args -hadoop-rounds $${ROUNDS:-3}

.PHONY: bench-workflow
bench-workflow: ## Measure starting a workflow run with a full history, and what output adds to the Raft log
	@go test -run CostOfOutput -bench Start -benchtime 2000x ./server/workflow

.PHONY: bench-console
bench-console: test-prerequisites build ## Measure the console's pages with 1,000 and 10,000 machines, then in a browser (root)
	@go test -run '^$$' -bench Console -benchtime 11x ./server/api
	$(call console,bench)

##@ Clean up

.PHONY: demo-down
demo-down: ## Remove every trace of the demo; caches stay and are listed
	@tools/demo down

.PHONY: clean-cache
clean-cache: ## Remove the cached packages, root file systems, images and control planes
	@tools/demo clean-cache

.PHONY: clean
clean: ## Remove what was built
	rm -rf $(BIN) dist $(dir $(BUNDLE)) server/console/editor/node_modules
