# Included by the top-level Makefile. Paths are relative to the project's root.

##@ Simulator

.PHONY: sim sim-selftest test-mutations

SEEDS ?= 1000
FROM ?= 1
SEED ?=
V ?=

sim: ## simulate clusters with faults (SEEDS=1000 FROM=1), or trace one seed (SEED=17 V=1)
	@mkdir -p bin && go build -o bin/mrsim ./test/sim
	@exec bin/mrsim $(if $(SEED),-seed $(SEED) $(if $(V),-v),-seeds $(SEEDS) -from $(FROM)) $(ARGS)

# The first seeds find these mutations of durability, ordering, idempotence and availability.
SHORT_MUTATIONS := ack-before-fsync,entries-not-synced,gap-accepted,session-not-stored,quiet-unwatched
sim-selftest: ## check that the simulator finds every mutation in test/sim/planted (over an hour at first, then 20 minutes; SEEDS=2000; SHORT=1 for five)
	@mkdir -p bin && go build -o bin/mrsim ./test/sim
	@exec bin/mrsim -selftest -seed-cache bin/mutation-seeds.json -seeds $(if $(filter file,$(origin SEEDS)),2000,$(SEEDS)) \
		-shard $(SHARD) -shards $(SHARDS) $(if $(SHORT),-bug $(SHORT_MUTATIONS)) $(ARGS)

test-mutations: ## check that Go tests find the mutations in the subdirectories of test/sim/planted (20 minutes)
	TEST_LONG=1 $(TEST) -timeout 1h -v ./test/sim/planted
