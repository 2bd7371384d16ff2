// Package network simulates a network plugin, the cluster's DNS server and kube-proxy. It changes
// the interfaces and routes of the process's network namespace, which must be a private one.
package network

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// HostIP is the bridge's address, at which pods reach the test process.
	HostIP = "10.244.0.1"
	// ServiceRange holds the cluster IP addresses of Services.
	ServiceRange = "10.96.0.0/16"
	// APIServiceIP is the address of the Service "kubernetes", the first one in ServiceRange.
	APIServiceIP = "10.96.0.1"

	// localRange holds ServiceRange, the machines (10.97) and the load balancers (10.98). The
	// kernel delivers all of its traffic to the test's own namespace.
	localRange = "10.96.0.0/14"
)

var podCount, machineCount atomic.Int32

// Setup creates the bridge that connects the pods.
func Setup() error {
	return runIP(
		"link add pods address 02:00:00:00:00:01 type bridge",
		"address add "+HostIP+"/16 dev pods",
		"link set pods up",
		"route add local "+localRange+" dev lo",
	)
}

// NewMachineIP returns an unused address for a machine.
func NewMachineIP() string {
	n := machineCount.Add(1)
	return fmt.Sprintf("10.97.%d.%d", n/250, n%250+1)
}

func runIP(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")

	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, output)
	}
	return nil
}

// Sandbox holds the network and host name namespaces that the containers of a pod share.
type Sandbox struct {
	// IP is the pod's address. Addresses are never reused.
	IP string

	link     string
	net, uts *os.File
}

// NewSandbox creates a pod's namespaces and connects them to the bridge.
func NewSandbox(hostname string) (*Sandbox, error) {
	n := podCount.Add(1)
	s := &Sandbox{IP: fmt.Sprintf("10.244.%d.%d", n/250+1, n%250+1), link: fmt.Sprintf("pod%d", n)}

	err := onOwnThread(func() error {
		err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWUTS)
		if err != nil {
			return err
		}

		var netErr, utsErr error
		s.net, netErr = os.Open("/proc/thread-self/ns/net")
		s.uts, utsErr = os.Open("/proc/thread-self/ns/uts")
		return errors.Join(netErr, utsErr, unix.Sethostname([]byte(hostname)))
	})
	if err != nil {
		return nil, fmt.Errorf("creating the pod's namespaces: %w", err)
	}

	err = runIP(
		fmt.Sprintf("link add %s type veth peer name eth0 netns /proc/%d/fd/%d", s.link, os.Getpid(), s.net.Fd()),
		"link set "+s.link+" master pods up",
	)
	if err != nil {
		return nil, err
	}

	return s, s.Do(func() error {
		return runIP("link set lo up", "address add "+s.IP+"/16 dev eth0", "link set eth0 up",
			"route add default via "+HostIP)
	})
}

// Do calls f in the pod's namespaces. Sockets and processes that f creates stay in them.
func (s *Sandbox) Do(f func() error) error {
	return onOwnThread(func() error {
		err := errors.Join(
			unix.Setns(int(s.net.Fd()), unix.CLONE_NEWNET),
			unix.Setns(int(s.uts.Fd()), unix.CLONE_NEWUTS),
		)
		if err != nil {
			return fmt.Errorf("entering the pod's namespaces: %w", err)
		}
		return f()
	})
}

// Disconnect drops all of the pod's packets from now on, so that its peers get no TCP reset.
func (s *Sandbox) Disconnect() error {
	return runIP("link set " + s.link + " down")
}

// Close removes the pod from the network.
func (s *Sandbox) Close() error {
	return errors.Join(runIP("link delete "+s.link), s.net.Close(), s.uts.Close())
}

// The main thread represents the process in /proc, so onOwnThread must never get it.
func init() {
	runtime.LockOSThread()
}

// onOwnThread calls f on a thread that exits afterwards, so that f may change its namespaces.
func onOwnThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		result <- f()
	}()
	return <-result
}
