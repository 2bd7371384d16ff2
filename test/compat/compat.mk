# Included by the top-level Makefile. Paths are relative to the project's root.

##@ Earlier releases

.PHONY: test-upgrade test-upgrade-newest stored-fixture

test-upgrade: build $(patsubst %,bin/v%/multiraftd,2 7 8 9 10 11) ## upgrade a cluster of each earlier release, with its real binaries (10 minutes)
	@test/tools/need mkfs.ext4=e2fsprogs
	UPGRADE_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 25m -v ./test/compat/upgrade $(ARGS)

test-upgrade-newest: build bin/v10/multiraftd bin/v11/multiraftd ## upgrade the previous release under load, roll it back, and finalize it (1 minute)
	UPGRADE_TEST_BIN=$(CURDIR)/bin go test -count=1 -v ./test/compat/upgrade \
		-run '^(TestRollingUpgradeAndRollback|TestRollingFinalizeRefusesOldNode|TestRollingUpgradeWithBothClients|TestRollingUpgradeOfUnfinalizedCluster|TestFullStopIsRequired)$$/^v10$$'

stored-fixture: ## write a release's data directories and backup for test/compat/stored (CLUSTER_VERSION=11)
	$(if $(v$(CLUSTER_VERSION)),,$(error set CLUSTER_VERSION to that of a release in test/compat/compat.mk))
	$(MAKE) bin/v$(CLUSTER_VERSION)/multiraftd
	FIXTURE_BIN=$(CURDIR)/bin/v$(CLUSTER_VERSION) go test -count=1 -v -run '^TestGenerateFixture$$' ./test/compat/stored

# The commit of each earlier release, named after its cluster version. The rule below builds these
# releases from this repository's history.
v2 := 7d1c418
v7 := aa49b17
v8 := 8f61bb0e
v9 := fd01f1b5
v10 := 62d9825a
v11 := 57cef294
bin/v%/multiraftd: export GIT_DIR = $(shell git rev-parse --absolute-git-dir)
bin/v%/multiraftd: deps
	@source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; mkdir -p $(@D); \
	git archive $(v$*) | tar -x -C "$$source"; go -C "$$source" build -o $(CURDIR)/$(@D)/ ./cmd/mrctl ./cmd/multiraftd

bin/v%/chart:
	@rm -rf $@.new && mkdir -p $@.new
	git archive $(v$*):deploy/helm/multiraftd | tar -x -C $@.new && mv $@.new $@
