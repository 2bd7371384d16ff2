package kubernetes

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/kubelet"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/storage"
)

const (
	// Repository is the only image repository that the machines can pull from.
	Repository = "registry.example/multiraftd"
	// HostIP is the address at which pods reach the test process.
	HostIP = network.HostIP

	// previousRelease is the directory in bin/ with the previous release's binaries and chart.
	previousRelease = "v11"
)

// suite holds the parts that all scenarios share. Main sets it.
var suite struct {
	root, bin    string // of the repository
	dir          string // a tmpfs for all files
	controlPlane *controlPlane
	kubelet      *kubelet.Kubelet
}

// Main starts the control plane and the simulated parts, runs the tests and returns the exit code.
func Main(m *testing.M) int {
	flag.Parse()

	// The suite mounts over /etc/resolv.conf and adds routes, which must never affect the machine.
	if os.Getpid() != 1 || os.Getenv("KUBERNETES_TEST_BIN") == "" {
		log.Print("these tests need namespaces of their own: run make test-kubernetes")
		return 1
	}

	dir, err := os.MkdirTemp("", "kubernetes")
	if err != nil {
		log.Print(err)
		return 1
	}
	defer func() {
		if err := errors.Join(unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir)); err != nil {
			log.Printf("removing %s: %v", dir, err)
		}
	}()

	if err := startSuite(dir); err != nil {
		log.Printf("starting Kubernetes: %v", err)
		return 1
	}
	return m.Run()
}

func startSuite(dir string) error {
	suite.dir = dir
	suite.bin = os.Getenv("KUBERNETES_TEST_BIN")
	suite.root = filepath.Dir(suite.bin)
	if err := isolate(); err != nil {
		return err
	}

	images, err := buildImages()
	if err != nil {
		return err
	}
	suite.controlPlane, err = startControlPlane(filepath.Join(suite.bin, "kubernetes/bin"), dir)
	if err != nil {
		return err
	}
	api, err := apiclient.New(apiServerURL, suite.controlPlane.caFile(), suite.controlPlane.token)
	if err != nil {
		return err
	}

	if err := errors.Join(network.StartDNS(api), network.StartProxy(api)); err != nil {
		return err
	}
	disks, err := storage.Start(api, filepath.Join(dir, "volumes"))
	if err != nil {
		return err
	}
	suite.kubelet, err = kubelet.Start(api, disks, dir, images)
	return err
}

// isolate prepares the private namespaces, and removes the machine's proxy settings.
func isolate() error {
	syscall.Umask(0o022)
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"} {
		if err := os.Unsetenv(name); err != nil {
			return err
		}
	}

	if err := unix.Mount("tmpfs", suite.dir, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mounting a tmpfs: %w", err)
	}
	resolvConf := filepath.Join(suite.dir, "resolv.conf")
	if err := os.WriteFile(resolvConf, network.ResolvConf("default"), 0o644); err != nil {
		return err
	}
	if err := unix.Mount(resolvConf, "/etc/resolv.conf", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting /etc/resolv.conf: %w", err)
	}
	return network.Setup()
}

// buildImages copies the binaries to the tmpfs, and returns the directory of each image.
func buildImages() (map[string]string, error) {
	current := filepath.Join(suite.dir, "images/current")
	images := map[string]string{Repository + ":1": current, Repository + ":2": current, Repository + ":3": current}
	sources := map[string]string{current: suite.bin}

	// A short run must work without the git history, from which the previous release is built.
	if !testing.Short() {
		previous := filepath.Join(suite.dir, "images/previous")
		images[Repository+":previous"] = previous
		sources[previous] = filepath.Join(suite.bin, previousRelease)
	}

	for dir, source := range sources {
		for _, program := range []string{"multiraftd", "mrctl"} {
			if err := copyFile(filepath.Join(source, program), dir, 0o755); err != nil {
				return nil, err
			}
		}
	}
	return images, nil
}

func copyFile(file, dir string, mode os.FileMode) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, mode))
}
