# The everyday tasks. The recipes of the other suites are in the .mk files under test/. Run `make`
# without arguments to list all of them. Requires Go 1.27, either on the PATH or in /usr/local/go.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help build run test test-integration test-release-examples lint lint-format lint-code lint-proto lint-cross gen clean deps cc lint-modules lint-ci lint-shell release-check

export PATH := $(PATH):/usr/local/go/bin
# Tests, tools and releases use the same build flags, so shared packages are compiled only once.
#   - Binaries are static. Targets that need cgo, such as the race detector, turn it back on.
#   - pebblegozstd makes Pebble use its pure Go zstd even when cgo is on.
#   - -trimpath keeps this machine's paths out of the binaries.
#   - Go's version stamping is off, because it fails when git refuses to read a checkout that
#     another user owns. LDFLAGS sets the version instead.
#   - The compiler generates no debug information, because the linker would drop it anyway.
export CGO_ENABLED := 0
export GOFLAGS := $(GOFLAGS) -buildvcs=false -trimpath -tags=pebblegozstd -gcflags=all=-dwarf=false

VERSION := $(shell tools/version)
LDFLAGS := -s -w -X main.version=$(VERSION)
BINARIES := multiraftd mrctl mrbench
TIME ?= 30s
ARGS ?=
# The longest suites can run in parts: SHARD=2 SHARDS=3 selects the second of three.
SHARD ?= 1
SHARDS ?= 1
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false' -ldflags=-s
STATICCHECK := go tool -modfile=tools/go.mod staticcheck
export HELM := $(CURDIR)/bin/helm/bin/helm
BUF := go tool -modfile=../tools/buf/go.mod buf

##@ Everyday

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z0-9-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build the static binaries bin/multiraftd, bin/mrctl and bin/mrbench
	@mkdir -p bin
	go build -ldflags '$(LDFLAGS)' -o bin/ $(addprefix ./cmd/,$(BINARIES))

# exec replaces the recipe's shell with the daemon, so that Ctrl-C and SIGTERM reach the daemon and
# make waits for it to exit.
run: build ## run three nodes in one process (BASE_PORT=7170 for other ports; ARGS='--nodes 1 --data-dir D')
	@exec bin/multiraftd dev $(if $(BASE_PORT),--base-port $(BASE_PORT)) $(ARGS)

# vet is off here because `make lint` runs it. Results are not cached, because Go does not track the
# source of the binaries that some tests build. The slowest packages start first.
TEST := go test -vet=off -count=1
SLOWEST := ./node ./cmd/multiraftd ./router/kafka ./router/grpcapi
PRODUCT := $(addsuffix /...,./actors ./client ./cmd ./internal ./mirror ./node ./proto ./raftcore ./registry ./router ./transport)
# These examples start a node, and an example cannot call testkit.Integration.
NODE_EXAMPLES := ^Example(Start|Consumer|Transactor|Client_CreateUser|Client_AppendAt)$$

# Rarer garbage collection saves CPU time in the linker and in the tests.
test test-integration: export GOGC ?= 400

test: ## run the unit tests and a few cluster tests with fixed seeds; needs only Go (under 90 seconds; ARGS='-run X -v')
	test/tools/keep-binaries '$(SLOWEST) ./test/sim $(PRODUCT)' $(TEST) -short -skip '$(NODE_EXAMPLES)' -p 3 -parallel 4 $(ARGS)

test-integration: ## run the tests of all packages, with all cluster tests and more random rounds; needs only Go (5 minutes)
	test/tools/keep-binaries '$(SLOWEST) ./test/sim/... ./...' $(TEST) -p 3 -parallel 4 $(ARGS)

test-release-examples: ## compile the Go examples of the last release in another module; needs the git history
	LAST_RELEASE_COMMIT=$(v11) $(TEST) -run TestReleaseExamplesCompile ./test/compat/examples

lint: lint-format lint-code lint-modules lint-proto lint-cross lint-ci ## check formatting, vet, staticcheck, import rules, protobuf compatibility, cross-compilation, the CI workflow
	@echo "lint: clean"

lint-format:
	@unformatted=$$("$$(go env GOROOT)/bin/gofmt" -l .); [ -z "$$unformatted" ] || { echo "not formatted (gofmt -w):"; echo "$$unformatted"; exit 1; }

lint-code: deps
	go vet ./...
	$(STATICCHECK) ./...
	TEST_LONG=1 go test ./test/layers

# These modules use cgo, so the recipes that build their programs check them.
CGO_MODULES := test/tools/kafka/confluent test/tools/registry/go
MODULES = $(filter-out $(CGO_MODULES),$(patsubst %/go.mod,%,$(shell find test tools -name go.mod)))
CHECK_MODULE := test/tools/check-module
lint-modules:
	@for module in $(MODULES); do $(CHECK_MODULE) $$module; done

lint-ci:
	go tool -modfile=tools/actionlint/go.mod actionlint -shellcheck= -pyflakes= .github/workflows/*.yml

# This is not part of lint, which needs only Go.
lint-shell:
	@test/tools/need shellcheck=shellcheck
	shellcheck $$(grep -rlx '#!/usr/bin/env bash' .ci test/tools tools)

# Regenerates the protobuf code and image.binpb (see gen) in a temporary directory, and compares
# them with the files in proto/. This check needs no git and overwrites nothing.
lint-proto: deps
	cd proto && $(BUF) lint
	cd proto && $(BUF) breaking --against image.binpb
	@scratch=$$(mktemp -d); trap 'rm -rf "$$scratch"' EXIT; cd proto; \
	$(BUF) generate -o "$$scratch"; $(BUF) build --exclude-source-info -o "$$scratch/image.binpb"; \
	for want in $$(cd "$$scratch" && find . -type f); do \
		cmp -s "$$want" "$$scratch/$$want" || { echo "proto/$$want is not what the .proto files say: make gen, and commit it"; exit 1; }; \
	done; \
	for have in $$(find . -name '*.pb.go'); do \
		[ -e "$$scratch/$$have" ] || { echo "proto/$$have has no .proto file any more: delete it"; exit 1; }; \
	done

# Servers run on Linux, and the other systems are for development. These three platforms and
# linux/amd64 cover every supported system and architecture. Optimization is off because nothing
# runs the result.
PLATFORMS ?= linux/arm64 darwin/arm64 windows/amd64
lint-cross: deps
	@for platform in $(PLATFORMS); do \
		GOOS=$${platform%/*} GOARCH=$${platform#*/} go build $(UNOPTIMIZED) -o /dev/null $(addprefix ./cmd/,$(BINARIES)) || \
			{ echo "does not build for $$platform"; exit 1; }; \
	done

# proto/image.binpb is the compiled protobuf schema that deployed clients and nodes rely on, so gen
# accepts only backward-compatible changes to it. To make a breaking change on purpose, delete the
# file first and explain the change in the commit message.
gen: deps ## regenerate the protobuf code, the wire format image, the gRPC handlers, the chart's schema and the generated pages of docs/
	cd proto && $(BUF) lint
	cd proto && if [ -e image.binpb ]; then $(BUF) breaking --against image.binpb; fi
	cd proto && $(BUF) generate
	cd proto && $(BUF) build --exclude-source-info -o image.binpb
	go test ./router/broker/rpcs ./cmd/multiraftd -run '^TestGenerated' -update
	go test -p 1 ./node ./cmd/multiraftd ./router/kafka ./test/kafka/diff -run '^TestDocs' -update # two of them rewrite one page

release-check: ## run every kind of suite, or continue an interrupted run (under 2 hours; JOBS='upgrade s3' repeats these)
	@exec .ci/release-check $(JOBS)

clean: ## delete bin/, dist/ and test binaries
	rm -rf bin dist
	find . -name '*.test' -type f -delete

deps:
	@go mod download

# The race detector and librdkafka need cgo.
cc:
	@test/tools/need gcc="gcc libc6-dev"

include test/long.mk test/sim/sim.mk test/kafka/kafka.mk test/registry/registry.mk test/compat/compat.mk \
	test/e2e/e2e.mk test/chaos/chaos.mk test/bench/bench.mk test/deploy/deploy.mk
