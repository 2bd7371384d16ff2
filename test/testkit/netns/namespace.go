package netns

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// namespace is an open network namespace.
type namespace struct{ *os.File }

// onOwnThread runs f on a thread that ends with it, so that f may change the thread's namespace.
func onOwnThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		result <- f()
	}()
	return <-result
}

func newNamespace() (ns namespace, err error) {
	err = onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace, which needs root: %w", err)
		}
		ns.File, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return ns, err
}

func (ns namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd()) }

// call runs f in the namespace. The sockets that f opens stay there.
func (ns namespace) call(f func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

func (ns namespace) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + ns.path(), name}, args...)...)
}

// run runs command lines up to the first failure. Spaces separate their arguments.
func (ns namespace) run(lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		if out, err := ns.command(context.Background(), words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", line, err, out)
		}
	}
	return nil
}
