# Included by the top-level Makefile. Paths are relative to the project's root.

##@ End-to-end tests

.PHONY: test-copies test-denies test-jaeger test-s3 test-stores test-console test-sign-on test-keycloak test-examples jaeger demo

test-copies: ## copy clusters by every route of restore, mirror and undelete, and compare what clients observe (300 seeds; FROM=301 for others; SEED=17 for one)
	TEST_LONG=1 TEST_SEED=$(or $(SEED),$(FROM)) COPIES_TEST_SEEDS=$(if $(SEED),1,300) \
		$(TEST) -timeout 20m -v $(if $(SEED),-run TestCopyIsCompleteOrRefused) ./test/e2e/copies $(ARGS)

test-denies: ## check on every protocol that removing a credential, a claim or a user lifts no deny ACL (200 seeds; FROM=201 for others; SEED=17 for one)
	TEST_SEED=$(or $(SEED),$(FROM)) DENIES_TEST_SEEDS=$(if $(SEED),1,200) $(TEST) -timeout 30m -v ./test/e2e/denies $(ARGS)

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

test-jaeger: build deps bin/jaeger ## check the traces of three processes in a real Jaeger
	JAEGER_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 5m -v ./test/e2e/jaeger $(ARGS)

test-s3: build deps bin/seaweedfs bin/azurite bin/kafka/server ## back up and tier a cluster under load to a real object store while both are killed (TEST_LONG=1: 100 kills, and 6 GB on disks of 600 MB; needs root)
	@test/tools/need kcat=kcat java=default-jre-headless
	S3_TEST_BIN=$(CURDIR)/bin go test -count=1 -timeout 40m -v ./test/e2e/objectstore $(ARGS)

test-stores: deps bin/minio ## stop 100 backups at random moments on Ceph RGW and MinIO, with lost responses, late writes and throttling (SEED=N; needs root to install Ceph)
	@test/tools/need radosgw=radosgw ceph-mon=ceph-mon ceph-osd=ceph-osd
	STORES_TEST_BIN=$(CURDIR)/bin TEST_LONG=1 TEST_SEED=$(SEED) go test -count=1 -timeout 30m -v -run '^TestStore' ./test/e2e/objectstore $(ARGS)

bin/minio:
	@command -v micromamba >/dev/null || { echo "missing: micromamba, to fetch MinIO with (https://mamba.readthedocs.io)" >&2; exit 1; }
	micromamba create -q -y -p $(CURDIR)/$@ --override-channels -c conda-forge minio-server

# Azurite emulates Azure Blob Storage. The go.mod keeps its packages out of this module's ./... pattern.
AZURITE_VERSION := 3.35.0
bin/azurite:
	@test/tools/need node=nodejs npm=npm
	mkdir -p $@.new && echo 'module azurite' >$@.new/go.mod
	npm install --prefix $@.new --ignore-scripts --no-audit --no-fund azurite@$(AZURITE_VERSION)
	mv $@.new $@

# SeaweedFS is an S3-compatible object store in a single binary. micromamba fetches it, using only
# the conda-forge channel.
bin/seaweedfs:
	@command -v micromamba >/dev/null || { echo "missing: micromamba, to fetch SeaweedFS with (https://mamba.readthedocs.io)" >&2; exit 1; }
	micromamba create -q -y -p $(CURDIR)/$@ --override-channels -c conda-forge seaweedfs

test-console: build deps ## test the web console in headless Chromium (PICTURES=DIR saves screenshots; SHORT=1 for 300 topics, not 10,000)
	@test/tools/need chromium=chromium
	$(if $(PICTURES),@mkdir -p $(PICTURES))
	CONSOLE_TEST_BIN=$(CURDIR)/bin CONSOLE_TEST_PICTURES=$(abspath $(PICTURES)) go test -count=1 -timeout 25m -v $(if $(SHORT),-short) ./test/e2e/console $(ARGS)

test-sign-on: build deps bin/signon/node/checked bin/signon/client.py ## test single sign-on with oidc-provider, Chromium and confluent-kafka (30 seconds; PICTURES=DIR saves screenshots)
	@test/tools/need chromium=chromium
	$(if $(PICTURES),@mkdir -p $(PICTURES))
	SIGN_ON_TEST_BIN=$(CURDIR)/bin CONSOLE_TEST_BIN=$(CURDIR)/bin CONSOLE_TEST_PICTURES=$(abspath $(PICTURES)) go test -count=1 -timeout 10m -v -run SignOn ./test/e2e/console $(ARGS)

bin/signon/client.py: test/tools/signon/client.py | bin/registry/python/checked
	cd bin/registry/python && bin/ruff check $(CURDIR)/$< && bin/ruff format --check $(CURDIR)/$< && bin/mypy $(CURDIR)/$<
	@mkdir -p $(@D)
	cp $< $@

test-keycloak: build deps bin/keycloak bin/kafka/java ## follow docs/authentication.md with Keycloak, Java's client and mrctl login
	@test/tools/need curl=curl jq=jq java=default-jre-headless
	KEYCLOAK_TEST_BIN=$(CURDIR)/bin $(TEST) -timeout 20m -v ./test/e2e/keycloak $(ARGS)

# The server keeps its database in memory. Its SSSD provider is disabled, because it would connect to
# the machine's D-Bus. The go.mod keeps the directory out of this module's ./... pattern.
KEYCLOAK_VERSION := 26.7.3
bin/keycloak:
	@test/tools/need mvn=maven java=default-jre-headless
	@rm -rf $@.new && mkdir -p $@.new && echo 'module keycloak' >$@.new/go.mod
	mvn -q -B dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:$(KEYCLOAK_VERSION):tar.gz -DoutputDirectory=$(CURDIR)/$@.new
	cd $@.new && tar -xzf *.tar.gz --strip-components=1 && rm *.tar.gz
	$@.new/bin/kc.sh build --db=dev-mem --spi-storage--sssd--enabled=false
	@mv $@.new $@

test-examples: build deps bin/examples/checked bin/orders/java bin/orders/nodejs/checked ## run the quick start, and the programs in examples/ outside the repository
	@test/tools/need kcat=kcat curl=curl jq=jq java=default-jre-headless node=nodejs
	EXAMPLES_TEST_BIN=$(CURDIR)/bin go test -count=1 -parallel 3 -timeout 10m ./test/e2e/examples $(ARGS)

# The linters have the same versions as for the other Python code.
PYTHON_EXAMPLES := examples/pytest examples/python
bin/examples/checked: $(wildcard $(addsuffix /*.*,$(PYTHON_EXAMPLES)))
	@python3 -c 'import ensurepip' 2>/dev/null || test/tools/need /usr/share/doc/python3-venv=python3-venv
	python3 -m venv $(@D)
	$(@D)/bin/pip install -q --disable-pip-version-check $(PYTHON_EXAMPLES:%=-r %/requirements.txt) \
		$$(grep -E '^(mypy|ruff)==' test/tools/registry/python/requirements.txt)
	export PATH=$(CURDIR)/$(@D)/bin:$$PATH RUFF_NO_CACHE=true MYPY_CACHE_DIR=$(CURDIR)/$(@D)/mypy-cache; \
	for dir in $(PYTHON_EXAMPLES); do (cd $$dir && ruff check *.py && ruff format --check *.py && mypy *.py); done
	@touch $@

# The directory gets the layout that docs/java.md builds. It is renamed once it is complete.
bin/orders/java: $(wildcard examples/java/*.xml examples/java/*.java examples/java/*.properties)
	@test/tools/need mvn=maven javac=default-jdk-headless
	@rm -rf $@ $@.new && mkdir -p $@.new
	cp $^ $@.new
	cd $@.new && mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib
	cd $@.new && javac --release 25 -Xlint:all -Werror -proc:none -cp 'lib/*' *.java
	@mv $@.new $@

demo: build ## append text while leaders are killed with -9, and verify it (3 minutes; ARGS='-lines 200000 -kills 3')
	@go build -o bin/demo ./test/e2e/demo
	@exec bin/demo $(ARGS)
