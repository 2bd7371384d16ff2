# Included by the top-level Makefile. Paths are relative to the project's root.

##@ Benchmarks

.PHONY: bench test-bench

NEEDS_KAFKA := $(filter admin kafka speed startup tenants,$(CASE))
bench: build $(if $(NEEDS_KAFKA),bin/kafka/server) ## run a benchmark, by default mrbench against three processes (CASE=help lists the others; ARGS='-h')
	$(if $(NEEDS_KAFKA),@test/tools/need java=default-jre-headless)
	$(if $(filter admin,$(CASE)),@test/tools/need kcat=kcat)
	@go build -o bin/bench ./test/bench
	@exec bin/bench $(CASE) $(if $(SHORT),-short) $(ARGS)

test-bench: build deps ## test the benchmark tools, with one short run against real nodes
	@test/tools/need kcat=kcat
	cd test/tools/powercut && go test -count=1 ./...
	BENCH_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 5m $(ARGS) ./test/bench/...
