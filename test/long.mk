# Included by the top-level Makefile. Paths are relative to the project's root.

##@ Long tests

.PHONY: test-long test-repeat test-race test-real-time hostile fuzz

# These packages start no goroutines (test/layers enforces that for raftcore), or only wait for
# other programs. The race detector would find nothing there and triple the time.
SEQUENTIAL := ./proto/... ./test/sim/history \
	$(addprefix ./raftcore,/ /compaction /coordinator /measure /metadata /partition /recovery /share /transaction /acl) \
	$(addprefix ./test/,compat/examples e2e/protocol kafka/diff layers) ./internal/portable \
	$(addprefix ./test/deploy/,manifests prometheus systemd) $(addprefix ./test/bench/internal/,grpc harness)
# test-mutations runs the long tests of test/sim/planted.
NOT_IN_REST := ./node/... ./router/... ./cmd/... ./test/sim/planted
# For blocks larger than clear_shadow_mmap_threshold, the race detector maps new shadow pages
# instead of clearing the old ones. With the default of 64 KiB, tests with large records spend a
# third of their time on that mapping. Package node needs about 30 minutes of CPU time on the real clock.
RACE := CGO_ENABLED=1 GORACE=clear_shadow_mmap_threshold=67108864 $(TEST) -race -p 2 -timeout 1h

# The nightly tier runs each part in a job of its own. The part "rest" has the concurrent packages
# that no other part has.
LONG_PARTS := random sequential node router cmd rest
LONG_RACE = TEST_LONG=1 TEST_SEED=$(SEED) TEST_REAL_TIME=1 $(RACE) -parallel 4 $(ARGS)
.PHONY: $(addprefix test-long-,$(LONG_PARTS))

test-long: SEED := $(shell date +%s)
test-long: deps cc ## run all tests on the real clock with the race detector and a new seed, after fuzzing and 200 simulations (two hours; PART=node for a part; SEED=N repeats a run)
	@echo "seed $(SEED): repeat this run with make test-long $(if $(PART),PART=$(PART) )SEED=$(SEED)"
	@$(MAKE) --no-print-directory -j1 -k SEED=$(SEED) $(addprefix test-long-,$(or $(PART),$(LONG_PARTS)))

test-long-random:
	@test/tools/fuzz 2s fresh
	@$(MAKE) --no-print-directory sim SEED= ARGS= SEEDS=200 FROM=$(SEED)

test-long-sequential:
	TEST_LONG=1 TEST_SEED=$(SEED) $(TEST) $(ARGS) $(SEQUENTIAL)

test-long-node test-long-router test-long-cmd: test-long-%:
	$(LONG_RACE) ./$*/...

test-long-rest:
	$(LONG_RACE) $$(go list ./... | grep -vxF "$$(go list $(SEQUENTIAL) $(NOT_IN_REST))")

RUNS ?= 20
LOOPS ?= 2
test-repeat: ## repeat make test beside busy loops, and list each test that failed even once (1 hour; RUNS=20 LOOPS=2)
	@exec test/tools/repeat bin/repeat $(RUNS) $(LOOPS) $(MAKE) --no-print-directory test

# With the race detector, even an idle test cluster uses a sixth of a CPU. With more than four tests
# at a time, a brief slowdown of a two-CPU machine makes tests time out.
test-race: cc ## run the unit and cluster tests of the concurrent packages with the race detector; needs a C compiler
	$(RACE) -parallel 2 $(ARGS) \
		./node/... ./router/... ./actors/... ./internal/... ./mirror/... ./registry/... ./transport/... ./client/... ./raftcore/store/...

# Pebble cannot run on the fake clock, so the snapshot and compaction tests use it only on the real one.
test-real-time: ## run the cluster tests of package node on the real clock, with TCP and Pebble
	TEST_REAL_TIME=1 $(TEST) -parallel 4 $(ARGS) ./node

fuzz: deps ## run every fuzz target for TIME (default 30s)
	@SHARD=$(SHARD) SHARDS=$(SHARDS) test/tools/fuzz $(TIME)

# Runs without the race detector, whose own overhead would dominate the measurements.
# `make test-long` runs smaller floods with the race detector.
# A concurrent garbage collection counts everything that a flood allocates during the cycle as live.
hostile: ## flood a cluster at full size and check its memory use (ARGS='-run TestFloods/pings')
	TEST_LONG=1 HOSTILE_FULL=1 go test -exec 'env GODEBUG=gcstoptheworld=1' -count=1 -timeout 30m -v -run TestFloods $(ARGS) ./node
