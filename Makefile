# All development tasks. Run `make` without arguments to list them. Requires Go 1.26, either on the
# PATH or installed in /usr/local/go.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help build run test test-integration test-long test-race test-real-time test-deploy test-kubernetes test-jaeger test-s3 test-kafka test-kafka-diff test-survival survival-drivers test-console kafka-clients test-apps test-mirror test-queues test-mirrormaker test-registry test-registry-avro test-upgrade jaeger lint lint-format lint-code lint-api lint-proto lint-cross gen gen-kubernetes demo bench power-cut test-bench chaos sim sim-selftest hostile fuzz dist test-dist clean deps cc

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

VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X main.version=$(VERSION)
BINARIES := multiraftd mrctl mrbench
TIME ?= 30s
ARGS ?=
ROUNDS ?= 20
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false' -ldflags=-s
STATICCHECK := go tool -modfile=tools/go.mod staticcheck
export HELM := $(CURDIR)/bin/helm/bin/helm
BUF := go tool -modfile=../tools/buf/go.mod buf

##@ Everyday

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z0-9-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' Makefile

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
SLOWEST := ./node ./cmd/multiraftd ./router/kafka ./router/api
PRODUCT := $(addsuffix /...,./actors ./client ./cmd ./internal ./mirror ./node ./proto ./raftcore ./registry ./router ./transport)
# These examples start a node, and an example cannot call testkit.Integration.
NODE_EXAMPLES := ^Example(Start|Consumer|Transactor|Client_CreateUser|Client_AppendAt)$$

# Rarer garbage collection saves CPU time in the linker and in the tests.
test test-integration: export GOGC ?= 400

test: ## run the unit tests and a few cluster tests with fixed seeds; needs only Go (under 90 seconds; ARGS='-run X -v')
	test/tools/keep-binaries '$(SLOWEST) ./test/sim $(PRODUCT)' $(TEST) -short -skip '$(NODE_EXAMPLES)' -p 3 -parallel 4 $(ARGS)

test-integration: ## run the tests of all packages, with all cluster tests and more random rounds; needs only Go (5 minutes)
	test/tools/keep-binaries '$(SLOWEST) ./test/sim/... ./...' $(TEST) -p 3 -parallel 4 $(ARGS)

lint: lint-format lint-code lint-api lint-proto lint-cross ## check formatting, vet, staticcheck, import rules, API and protobuf compatibility, cross-compilation
	@echo "lint: clean"

lint-format:
	@unformatted=$$("$$(go env GOROOT)/bin/gofmt" -l .); [ -z "$$unformatted" ] || { echo "not formatted (gofmt -w):"; echo "$$unformatted"; exit 1; }

lint-code: deps
	go vet ./...
	$(STATICCHECK) ./...
	TEST_LONG=1 go test ./test/layers

# Checks that the public Go packages are still compatible with every earlier release.
lint-api: deps
	go -C tools test ./apicheck
	go -C tools build -o $(CURDIR)/bin/ ./apicheck
	bin/apicheck

# Regenerates the protobuf code and image.binpb (see gen) in a temporary directory, and compares
# them with the files in proto/. This check needs no git and overwrites nothing.
lint-proto: deps
	cd proto && $(BUF) lint
	cd proto && for image in image.binpb ../test/compat/programs/testdata/api/*/image.binpb; do $(BUF) breaking --against $$image; done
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
	go test ./router/internal/rpcs ./cmd/multiraftd -run '^TestGenerated' -update
	go test -p 1 ./node ./cmd/multiraftd ./router/kafka ./test/kafka/diff -run '^TestDocs' -update # two of them rewrite one page

gen-kubernetes: $(HELM) ## regenerate deploy/kubernetes from the Helm chart
	cd test/tools/manifests && go test -count 1 -run '^TestManifestsMatchChart$$' . -update

jaeger: deps bin/jaeger ## run Jaeger on loopback: OTLP on port 4317, query API on 16686 (the first build takes minutes)
	@echo "multiraftd start ... --otlp-endpoint http://127.0.0.1:4317; then mrctl trace ID --jaeger http://127.0.0.1:16686"
	@exec bin/jaeger --collector.otlp.grpc.host-port 127.0.0.1:4317 --collector.otlp.http.host-port 127.0.0.1:4318 \
		--collector.grpc-server.host-port 127.0.0.1:14250 --collector.http-server.host-port 127.0.0.1:14268 \
		--query.http-server.host-port 127.0.0.1:16686 --query.grpc-server.host-port 127.0.0.1:16685 --admin.http.host-port 127.0.0.1:14269

# Builds Jaeger with its query API but without its web UI, which the Go module does not include.
# GONOSUMDB skips Go's checksum database for two module prefixes, because the database lacks some
# versions that Jaeger needs. test/tools/jaeger/go.sum still has the checksums of all modules.
bin/jaeger: test/tools/jaeger/go.mod test/tools/jaeger/go.sum
	@mkdir -p bin
	GONOSUMDB='go.opentelemetry.io/*,github.com/open-telemetry/*' \
		go -C test/tools/jaeger build $(UNOPTIMIZED) -o ../../../bin/jaeger github.com/jaegertracing/jaeger/cmd/all-in-one

clean: ## delete bin/, dist/ and test binaries
	rm -rf bin dist
	find . -name '*.test' -type f -delete

deps:
	@go mod download

# The race detector and librdkafka need cgo.
cc:
	@test/tools/need gcc="gcc libc6-dev"

##@ Long tests

# These packages start no goroutines (test/layers enforces that for raftcore), or only wait for
# other programs. The race detector would find nothing there and triple the time.
SEQUENTIAL := ./proto/... ./test/sim/history \
	$(addprefix ./raftcore,/ /compaction /coordinator /measure /metadata /partition /recovery /share /transaction /acl) \
	$(addprefix ./test/,compat/programs e2e/protocol kafka/diff layers testkit/ports) \
	$(addprefix ./test/deploy/,manifests prometheus systemd) $(addprefix ./test/bench/internal/,fsync grpc harness)
CONCURRENT = $(SLOWEST) $$(go list ./... | grep -vxF "$$(go list $(SEQUENTIAL))")
# For blocks larger than clear_shadow_mmap_threshold, the race detector maps new shadow pages
# instead of clearing the old ones. With the default of 64 KiB, tests with large records spend a
# third of their time on that mapping.
RACE := CGO_ENABLED=1 GORACE=clear_shadow_mmap_threshold=67108864 $(TEST) -race -p 2 -timeout 30m

test-long: SEED := $(shell date +%s)
test-long: deps cc ## run all tests on the real clock with the race detector and a new seed, after fuzzing and 200 simulations (20 minutes; SEED=N repeats a run)
	@echo "seed $(SEED): repeat this run with make test-long SEED=$(SEED)"
	@test/tools/fuzz 2s fresh
	@$(MAKE) --no-print-directory sim SEED= ARGS= SEEDS=200 FROM=$(SEED)
	TEST_LONG=1 TEST_SEED=$(SEED) $(TEST) $(ARGS) $(SEQUENTIAL)
	TEST_LONG=1 TEST_SEED=$(SEED) TEST_REAL_TIME=1 $(RACE) -parallel 4 $(ARGS) $(CONCURRENT)

# With the race detector, even an idle test cluster uses a sixth of a CPU. With more than four tests
# at a time, a brief slowdown of a two-CPU machine makes tests time out.
test-race: cc ## run the unit and cluster tests of the concurrent packages with the race detector; needs a C compiler
	$(RACE) -parallel 2 $(ARGS) ./node/... ./router/... ./actors/... ./internal/... ./mirror/... ./registry/... ./transport/... ./client/... ./raftcore/store/...

# Pebble cannot run on the fake clock, so the snapshot and compaction tests use it only on the real one.
test-real-time: ## run the cluster tests of package node on the real clock, with TCP and Pebble
	TEST_REAL_TIME=1 $(TEST) -parallel 4 $(ARGS) ./node

test-kafka: build kafka-clients ## run the test suites of Kafka clients against three processes (14 minutes; SHORT=1 for half; ARGS='-h')
	@test/tools/need unshare=util-linux ip=iproute2 kcat=kcat javac=default-jdk-headless $(PYTHON)/kafka=python3-kafka \
		$(PYTHON)/snappy=python3-snappy $(PYTHON)/lz4=python3-lz4 $(PYTHON)/zstandard=python3-zstandard
	go build -o bin/kafka/suites ./test/kafka
	@exec test/tools/alone bin/kafka/suites $(if $(SHORT),-short) $(ARGS)

test-kafka-diff: build bin/kafka/server ## compare responses with those of Apache Kafka (3 minutes; SEQUENCES=200 SEED=N; SHORT=1 for half; ARGS='-h')
	@test/tools/need java=default-jre-headless
	go build -o bin/kafka/diff ./test/kafka/diff
	@exec bin/kafka/diff $(if $(SHORT),-short) $(if $(SEQUENCES),-sequences $(SEQUENCES)) $(if $(SEED),-seed $(SEED)) $(ARGS)

test-survival: build survival-drivers ## check that seven Kafka clients survive what they survive on Apache Kafka (20 minutes; SHORT=1 for 2; ARGS='-h')
	go build -o bin/survival/runner ./test/kafka/survival
	@exec bin/survival/runner $(if $(SHORT),-systems multiraftd -events expire) $(ARGS)

# Each driver's rule also runs the linter and the type checker of its language, so that `make lint`
# needs only Go.
DRIVERS := test/tools/kafka/survival
survival-drivers: bin/survival/go bin/survival/java/Driver.class bin/survival/python/checked bin/survival/node/checked

bin/survival/go: test/tools/kafka/goclients/go.mod $(wildcard test/tools/kafka/goclients/survival/*)
	go -C $(<D) vet ./survival
	go -C $(<D) build -o $(CURDIR)/$@ ./survival

bin/survival/java/Driver.class: $(DRIVERS)/java/Driver.java bin/kafka/server
	@test/tools/need javac=default-jdk-headless
	javac -Xlint:all -Werror -proc:none -cp 'bin/kafka/server/*' -d $(@D) $<

bin/survival/python/checked: $(wildcard $(DRIVERS)/python/*)
bin/registry/python/checked: $(wildcard test/tools/registry/python/*)
bin/survival/python/checked bin/registry/python/checked:
	@python3 -c 'import ensurepip' 2>/dev/null || test/tools/need /usr/share/doc/python3-venv=python3-venv
	python3 -m venv $(@D)
	$(@D)/bin/pip install -q --disable-pip-version-check -r $(<D)/requirements.txt
	cp $^ $(@D)
	cd $(@D) && bin/ruff check *.py && bin/ruff format --check *.py && bin/mypy *.py
	@touch $@

bin/survival/node/checked: $(wildcard $(DRIVERS)/node/*)
bin/registry/node/checked: $(wildcard test/tools/registry/node/*)
bin/survival/node/checked bin/registry/node/checked:
	@test/tools/need node=nodejs npm=npm
	@mkdir -p $(@D)
	cp $^ $(@D)
	@# An npm package contains Go source. This file keeps it out of this module's ./... pattern.
	@echo 'module ignored' > $(@D)/go.mod
	cd $(@D) && npm ci --ignore-scripts --no-audit --no-fund && npm run --silent lint
	@touch $@

# The test suites of third-party Kafka clients. Each suite is compiled from the client's own
# package, in a separate Go module.
bin/kafka/franz-go.test: test/tools/kafka/franzgo/go.mod test/tools/kafka/franzgo/go.sum
	go -C $(<D) test -c -o $(CURDIR)/$@ github.com/twmb/franz-go/pkg/kgo

bin/kafka/kafka-go.test: test/tools/kafka/kafkago/go.mod test/tools/kafka/kafkago/go.sum
	go -C $(<D) test -c -o $(CURDIR)/$@ github.com/segmentio/kafka-go

bin/kafka/goclients: $(wildcard test/tools/kafka/goclients/*)
	go -C $(<D) build -o $(CURDIR)/$@ .

# confluent-kafka-go bundles a precompiled librdkafka, and needs cgo to link it.
bin/kafka/confluent-kafka-go.test: test/tools/kafka/confluent/go.mod test/tools/kafka/confluent/go.sum | cc
	CGO_ENABLED=1 go -C $(<D) test -c -o $(CURDIR)/$@ github.com/confluentinc/confluent-kafka-go/v2/kafka

bin/kafka/librdkafka-follow: test/tools/kafka/confluent/go.mod $(wildcard test/tools/kafka/confluent/follow/*) | cc
	CGO_ENABLED=1 go -C $(<D) build -o $(CURDIR)/$@ ./follow

bin/kafka/java bin/kafka/java3.9 bin/kafka/server: bin/kafka/%: test/tools/kafka/%/pom.xml
	@test/tools/need mvn=maven java=default-jre-headless
	@rm -rf $@
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$@ && touch $@

PYTHON := /usr/lib/python3/dist-packages
kafka-clients: deps bin/kafka/franz-go.test bin/kafka/kafka-go.test bin/kafka/confluent-kafka-go.test bin/kafka/librdkafka-follow bin/kafka/goclients bin/kafka/java bin/kafka/java3.9

# These tests need tools from Debian packages. If a tool is missing, the test fails instead of being
# skipped.
test-deploy: deps $(HELM) ## check deploy/ with the tools and types of systemd, Prometheus, Helm and Kubernetes
	@test/tools/need systemd-analyze=systemd strace=strace prometheus=prometheus promtool=prometheus curl=curl kcat=kcat \
		protoc=protobuf-compiler grpc_python_plugin=protobuf-compiler-grpc /usr/lib/python3/dist-packages/grpc=python3-grpcio /usr/lib/python3/dist-packages/google/protobuf=python3-protobuf
	TEST_DEPLOY=1 go test -count 1 $(ARGS) ./test/deploy/systemd ./test/deploy/prometheus ./test/deploy/manifests ./test/e2e/protocol
	cd test/tools/manifests && go vet ./... && go test -count 1 $(ARGS) ./...

# Debian has no Helm. micromamba fetches it in seconds, and building it takes minutes.
HELM_VERSION := 4.2.0
$(HELM):
	if command -v micromamba >/dev/null; then \
		micromamba create -q -y -p $(CURDIR)/bin/helm --override-channels -c conda-forge kubernetes-helm=$(HELM_VERSION); \
	else \
		GOBIN=$(@D) go install $(UNOPTIMIZED) helm.sh/helm/v4/cmd/helm@v$(HELM_VERSION); \
	fi

# The scenarios mostly wait, so more of them run at a time than there are CPUs.
test-kubernetes: build bin/kubernetes $(HELM) $(if $(SHORT),,bin/v9/multiraftd bin/v9/chart) ## test the Helm chart on a real Kubernetes control plane (root; 10 minutes; SHORT=1 for one scenario; ARGS='-run X -artifacts')
	@[ "$$(id -u)" = 0 ] || { echo "test-kubernetes needs root, to run containers as other users" >&2; exit 1; }
	@test/tools/need unshare=util-linux ip=iproute2
	go -C test/tools/kubernetes vet ./...
	go -C test/tools/kubernetes test ./internal/...
	cd test/tools/kubernetes && KUBERNETES_TEST_BIN=$(CURDIR)/bin go test -exec ../alone -outputdir $(CURDIR)/bin \
		-vet=off -count=1 -v -parallel 6 -timeout 30m $(if $(SHORT),-short -run '^TestRollingUpgrade$$') $(ARGS)

KUBERNETES_VERSION := 1.34.3
ETCD_VERSION := 3.4.16
bin/kubernetes:
	@command -v micromamba >/dev/null || { echo "missing: micromamba, to fetch Kubernetes with (https://mamba.readthedocs.io)" >&2; exit 1; }
	micromamba create -q -y -p $(CURDIR)/$@ --override-channels -c conda-forge \
		kubernetes-server=$(KUBERNETES_VERSION) kubernetes-client=$(KUBERNETES_VERSION) etcd=$(ETCD_VERSION)

test-jaeger: build deps bin/jaeger ## check the traces of three processes in a real Jaeger
	JAEGER_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 5m -v ./test/e2e/jaeger $(ARGS)

APPS := $(patsubst test/kafka/%/pom.xml,bin/%,$(wildcard test/kafka/apps/*/pom.xml))
MIRRORMAKER := bin/kafka/mirror3.9 bin/kafka/mirror4.3 bin/kafka/server

test-apps: build $(APPS) $(MIRRORMAKER) ## run Kafka Streams, Flink, Kafka Connect and MirrorMaker 2 against three processes (5 minutes; ARGS='-run Streams -artifacts')
	@test/tools/need java=default-jre-headless
	APPS_TEST_BIN=$(CURDIR)/bin go test -count=1 -p 1 -timeout 15m -v ./test/kafka/apps ./test/kafka/mirrormaker $(ARGS)

# Builds a directory with a Java application's classes, libraries and service manifests. The
# directory is built as NAME.new and then renamed, so that make never uses an incomplete one.
bin/apps/%: test/kafka/apps/%/pom.xml test/kafka/apps/%/Main.java
	@test/tools/need mvn=maven javac=default-jdk-headless
	@rm -rf $@ $@.new
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$@.new
	javac -Xlint:all -Werror -cp '$@.new/*' -d $@.new $(<D)/Main.java
	@if [ -d $(<D)/META-INF ]; then cp -r $(<D)/META-INF $@.new; fi
	@mv $@.new $@

test-mirrormaker: build $(MIRRORMAKER) ## migrate topics from Apache Kafka 3.9 and 4.4 with MirrorMaker 2 (2 minutes; ARGS=-artifacts keeps the logs)
	@test/tools/need java=default-jre-headless
	APPS_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 15m -v ./test/kafka/mirrormaker $(ARGS)

MIRROR_APPS := $(addprefix bin/apps/,connect streams streams-counts)
test-mirror: build survival-drivers bin/kafka/mirror3.9 $(MIRROR_APPS) ## migrate from Apache Kafka with mrctl mirror, with kills, real clients and source failures (5 minutes; ARGS='-run Health -artifacts')
	APPS_TEST_BIN=$(CURDIR)/bin go test -count=1 -parallel 2 -timeout 30m -v ./test/kafka/mirror $(ARGS)

test-queues: build bin/queues/ShareProbe.class bin/queues/share_worker.py ## run Java, librdkafka and franz-go share consumers, with slow jobs and a killed leader (1 minute; ARGS=-artifacts keeps the logs)
	APPS_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 10m -v ./test/kafka/queues $(ARGS)

bin/queues/ShareProbe.class: $(wildcard test/tools/kafka/queues/*.java) bin/kafka/server
	@test/tools/need javac=default-jdk-headless
	javac -Xlint:all -Werror -proc:none -cp 'bin/kafka/server/*' -d $(@D) $(filter %.java,$^)

bin/queues/share_worker.py: test/tools/kafka/queues/share_worker.py bin/survival/python/checked
	cd bin/survival/python && bin/ruff check $(CURDIR)/$< && bin/ruff format --check $(CURDIR)/$< && bin/mypy $(CURDIR)/$<
	@mkdir -p $(@D)
	cp $< $@

bin/kafka/mirror%: test/tools/kafka/mirror%/pom.xml
	@test/tools/need mvn=maven java=default-jre-headless
	@rm -rf $@
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$@ && touch $@

REGISTRY_DRIVERS := $(addprefix bin/registry/,go java/Driver.class python/checked node/checked schemas/descriptors.binpb)

test-registry: build $(REGISTRY_DRIVERS) bin/kafka/server ## run five schema registry clients, leader kills, large bodies, a restore and a migration from Kafka (4 minutes)
	REGISTRY_TEST_BIN=$(CURDIR)/bin go test -count=1 -v ./test/registry/clients ./registry/formats/internal/protobuf $(ARGS)

bin/registry/go: $(wildcard test/tools/registry/go/*) | cc
	CGO_ENABLED=1 go -C $(<D) vet .
	CGO_ENABLED=1 go -C $(<D) build -o $(CURDIR)/$@ .

bin/registry/java/Driver.class: test/tools/registry/java/Driver.java test/tools/registry/java/pom.xml
	@test/tools/need mvn=maven javac=default-jdk-headless
	@rm -rf $(@D)
	mvn -q -B -f $(<D)/pom.xml dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	javac -Xlint:all,-classfile -Werror -proc:none -cp '$(@D)/*' -d $(@D) $<

bin/registry/schemas/descriptors.binpb: $(wildcard test/tools/registry/schemas/*.proto) bin/registry/python/checked
	@mkdir -p $(@D)
	bin/registry/python/bin/python bin/registry/python/dump_builtins.py > $(@D)/builtins.binpb
	bin/registry/python/bin/python -m grpc_tools.protoc -I$(<D) --python_out=$(@D) --include_imports -o$@ $(filter %.proto,$^)

test-registry-avro: deps bin/avro ## compare the registry's Avro compatibility check with Apache Avro's on 10,000 schema pairs (ARGS=-pair-seed=N)
	@test/tools/need javac=default-jdk-headless
	AVRO_TEST_JARS=$(CURDIR)/bin/avro go test -count=1 -v ./test/registry/avrodiff $(ARGS)

bin/avro: test/tools/avro/pom.xml
	@test/tools/need mvn=maven java=default-jre-headless
	@rm -rf $@
	mvn -q -B -f $< dependency:copy-dependencies -DoutputDirectory=$(CURDIR)/$@ && touch $@

test-upgrade: build bin/v2/multiraftd bin/v7/multiraftd bin/v8/multiraftd bin/v9/multiraftd ## upgrade a cluster from each earlier release under load, roll it back, and finalize it
	UPGRADE_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 25m -v ./test/compat/upgrade $(ARGS)

# The commit of each earlier release, named after its cluster version. The rule below builds these
# releases from this repository's history.
v2 := 7d1c418
v7 := aa49b17
v8 := 8f61bb0e
v9 := fd01f1b5
bin/v%/multiraftd: export GIT_DIR = $(shell git rev-parse --absolute-git-dir)
bin/v%/multiraftd: deps
	@source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; mkdir -p $(@D); \
	git archive $(v$*) | tar -x -C "$$source"; go -C "$$source" build -o $(CURDIR)/$(@D)/ ./cmd/mrctl ./cmd/multiraftd

bin/v%/chart:
	@rm -rf $@.new && mkdir -p $@.new
	git archive $(v$*):deploy/helm/multiraftd | tar -x -C $@.new && mv $@.new $@

test-s3: build deps bin/seaweedfs ## back up a cluster under load to a real object store while both are stopped and killed
	S3_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 10m -v ./test/e2e/objectstore $(ARGS)

# SeaweedFS is an S3-compatible object store in a single binary. micromamba fetches it, using only
# the conda-forge channel.
bin/seaweedfs:
	@command -v micromamba >/dev/null || { echo "missing: micromamba, to fetch SeaweedFS with (https://mamba.readthedocs.io)" >&2; exit 1; }
	micromamba create -q -y -p $(CURDIR)/$@ --override-channels -c conda-forge seaweedfs

test-console: build deps ## test the web console in headless Chromium (PICTURES=DIR saves screenshots; SHORT=1 for 300 topics, not 10,000)
	@test/tools/need chromium=chromium
	$(if $(PICTURES),@mkdir -p $(PICTURES))
	CONSOLE_TEST_BIN=$(CURDIR)/bin CONSOLE_TEST_PICTURES=$(abspath $(PICTURES)) go test -count=1 -timeout 15m -v $(if $(SHORT),-short) ./test/e2e/console $(ARGS)

SEEDS ?= 1000
FROM ?= 1
SEED ?=
V ?=

sim: ## simulate clusters with faults (SEEDS=1000 FROM=1), or trace one seed (SEED=17 V=1)
	@mkdir -p bin && go build -o bin/mrsim ./test/sim
	@exec bin/mrsim $(if $(SEED),-seed $(SEED) $(if $(V),-v),-seeds $(SEEDS) -from $(FROM)) $(ARGS)

sim-selftest: ## check that the simulator finds every mutation in test/sim/planted (25 minutes; SEEDS=2000)
	@mkdir -p bin && go build -o bin/mrsim ./test/sim
	@exec bin/mrsim -selftest -seeds $(if $(filter file,$(origin SEEDS)),2000,$(SEEDS)) $(ARGS)

fuzz: deps ## run every fuzz target for TIME (default 30s)
	@test/tools/fuzz $(TIME)

# Runs without the race detector, whose own overhead would dominate the measurements.
# `make test-long` runs smaller floods with the race detector.
hostile: ## flood a cluster at full size and check its memory use (ARGS='-run TestFloods/pings')
	TEST_LONG=1 HOSTILE_FULL=1 go test -count=1 -timeout 30m -v -run TestFloods $(ARGS) ./node

chaos: build ## run failure scenarios on real processes (50 minutes; ARGS='-h', or ARGS='rolling groups')
	@go build -o bin/ ./test/chaos ./test/chaos/flood
	@go -C test/tools/powercut build -o ../../../bin/powercut .
	@exec bin/chaos $(ARGS)

demo: build ## append text while leaders are killed with -9, and verify it (3 minutes; ARGS='-lines 200000 -kills 3')
	@go build -o bin/demo ./test/e2e/demo
	@exec bin/demo $(ARGS)

# Runs in its own mount namespace. Otherwise a namespace that another process creates during the run
# would inherit the test disk's mount and prevent unmounting it.
power-cut: build deps bin/kafka/server ## count acknowledged records lost in a power cut, in multiraftd and Apache Kafka (root; 20 minutes or more; ROUNDS=20)
	@test/tools/need unshare=util-linux
	go -C test/tools/powercut build -o ../../../bin/powercut .
	@exec unshare --mount bin/powercut -rounds $(ROUNDS) $(ARGS)

##@ Benchmarks

NEEDS_KAFKA := $(filter kafka fsync restarts compaction transactions mirror,$(CASE))
bench: build $(if $(NEEDS_KAFKA),bin/kafka/server) $(if $(filter mirror,$(CASE)),bin/kafka/mirror4.3) $(if $(filter queues,$(CASE)),bin/queues/ShareProbe.class) ## run a benchmark, by default mrbench against three processes (CASE=help lists the others; ARGS='-h')
	$(if $(NEEDS_KAFKA),@test/tools/need java=default-jre-headless)
	@go build -o bin/bench ./test/bench
	@exec bin/bench $(CASE) $(if $(SHORT),-short) $(ARGS)

test-bench: build deps bin/kafka/server ## test the benchmark tools, with one short run against Apache Kafka
	cd test/tools/powercut && go vet ./... && go test -count=1 ./...
	BENCH_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 5m $(ARGS) ./test/bench/...

##@ Release

dist: deps ## build archives, .deb, .rpm, a container image and checksums for Linux amd64 and arm64 in dist/ (RELEASE=1.2.3)
	@tools/dist/all $(RELEASE)

test-dist: dist bin/debian.tar ## install, upgrade and remove the packages on a bare Debian; check the image and go install (root)
	@test/tools/need rpm=rpm systemd-analyze=systemd unshare=util-linux ip=iproute2
	go test -c -o bin/packages.test ./test/deploy/packages
	cd test/deploy/packages && TMPDIR=$$([ -w /dev/shm ] && echo /dev/shm || echo /tmp) TEST_DIST=$(CURDIR)/dist TEST_DIST_DEBIAN=$(CURDIR)/bin/debian.tar \
		exec ../../tools/alone $(CURDIR)/bin/packages.test -test.v -test.timeout 20m $(ARGS)

# A minimal Debian root file system, built once. test-dist puts its temporary files in /dev/shm if
# it can, so that writes to this file system stay in memory.
bin/debian.tar:
	@test/tools/need mmdebstrap=mmdebstrap
	@mkdir -p bin
	mmdebstrap --quiet --format=tar --variant=minbase bookworm $@.new && mv $@.new $@
