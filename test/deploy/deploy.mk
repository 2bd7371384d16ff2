# Included by the top-level Makefile. Paths are relative to the project's root.

##@ Deployment and release

.PHONY: test-deploy test-kubernetes gen-kubernetes dist test-dist

gen-kubernetes: $(HELM) ## regenerate deploy/kubernetes from the Helm chart
	cd test/tools/manifests && go test -count 1 -run '^TestManifestsMatchChart$$' . -update

# These tests need tools from Debian packages. If a tool is missing, the test fails instead of being
# skipped.
test-deploy: deps $(HELM) ## check deploy/ with the tools and types of systemd, Prometheus, Helm and Kubernetes
	@test/tools/need systemd-analyze=systemd strace=strace prometheus=prometheus promtool=prometheus curl=curl kcat=kcat \
		protoc=protobuf-compiler grpc_python_plugin=protobuf-compiler-grpc /usr/lib/python3/dist-packages/grpc=python3-grpcio /usr/lib/python3/dist-packages/google/protobuf=python3-protobuf
	TEST_DEPLOY=1 go test -count 1 $(ARGS) ./test/deploy/systemd ./test/deploy/prometheus ./test/deploy/manifests ./test/e2e/protocol
	cd test/tools/manifests && go test -count 1 $(ARGS) ./...

# Debian has no Helm. micromamba fetches it in seconds, and building it takes minutes.
HELM_VERSION := 4.2.0
$(HELM):
	if command -v micromamba >/dev/null; then \
		micromamba create -q -y -p $(CURDIR)/bin/helm --override-channels -c conda-forge kubernetes-helm=$(HELM_VERSION); \
	else \
		GOBIN=$(@D) go install $(UNOPTIMIZED) helm.sh/helm/v4/cmd/helm@v$(HELM_VERSION); \
	fi

# The scenarios mostly wait, so more of them run at a time than there are CPUs.
test-kubernetes: build bin/kubernetes $(HELM) $(if $(SHORT),,bin/v11/multiraftd bin/v11/chart) ## test the Helm chart on a real Kubernetes control plane (root; 10 minutes; SHORT=1 for one scenario; ARGS='-run X -artifacts')
	@[ "$$(id -u)" = 0 ] || { echo "test-kubernetes needs root, to run containers as other users" >&2; exit 1; }
	@test/tools/need unshare=util-linux ip=iproute2
	go -C test/tools/kubernetes test ./internal/...
	cd test/tools/kubernetes && KUBERNETES_TEST_BIN=$(CURDIR)/bin go test -exec ../alone -outputdir $(CURDIR)/bin \
		-vet=off -count=1 -v -parallel 6 -timeout 30m $(if $(SHORT),-short -run '^TestRollingUpgrade$$') $(ARGS)

KUBERNETES_VERSION := 1.34.3
ETCD_VERSION := 3.4.16
bin/kubernetes:
	@command -v micromamba >/dev/null || { echo "missing: micromamba, to fetch Kubernetes with (https://mamba.readthedocs.io)" >&2; exit 1; }
	micromamba create -q -y -p $(CURDIR)/$@ --override-channels -c conda-forge \
		kubernetes-server=$(KUBERNETES_VERSION) kubernetes-client=$(KUBERNETES_VERSION) etcd=$(ETCD_VERSION)

dist: deps ## build archives for Linux, macOS and Windows, .deb, .rpm, a container image and checksums in dist/ (RELEASE=1.2.3)
	@test/tools/need zip=zip
	@tools/dist/all $(RELEASE)

SHORT_DIST_TESTS := TestDebianInstallUpgradeAndPurge|TestRPMInstallAndErase|TestImageServesThroughMappedPorts
test-dist: export DIST_PLATFORMS = $(if $(SHORT),linux/amd64)
test-dist: dist bin/debian.tar bin/examples/checked ## install, upgrade and remove the packages on a bare Debian; check the archives, the image and go install (root; SHORT=1 for the packages and the image of linux/amd64)
	@test/tools/need rpm=rpm systemd-analyze=systemd unshare=util-linux ip=iproute2 curl=curl unzip=unzip $(if $(SHORT),,wine="wine wine64") ld=binutils
	go test -c -o bin/packages.test ./test/deploy/packages
	cd test/deploy/packages && TMPDIR=$$([ -w /dev/shm ] && echo /dev/shm || echo /tmp) TEST_DIST=$(CURDIR)/dist TEST_DIST_DEBIAN=$(CURDIR)/bin/debian.tar \
		TEST_DIST_PYTHON=$(CURDIR)/bin/examples/bin/python exec ../../tools/alone $(CURDIR)/bin/packages.test -test.v -test.timeout 20m \
		$(if $(SHORT),-test.run '^($(SHORT_DIST_TESTS))$$') $(ARGS)

# A minimal Debian root file system, built once. test-dist puts its temporary files in /dev/shm if
# it can, so that writes to this file system stay in memory.
bin/debian.tar:
	@test/tools/need mmdebstrap=mmdebstrap
	@mkdir -p bin
	mmdebstrap --quiet --format=tar --variant=minbase bookworm $@.new && mv $@.new $@
