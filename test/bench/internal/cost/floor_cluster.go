package cost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// FloorServerCase is the first argument with which the benchmark starts its own executable as a
// floor server. The program must pass the other arguments to [RunFloorServer].
const FloorServerCase = "cost-floor-server"

// listenerFD is the file descriptor of the first of exec.Cmd's ExtraFiles.
const listenerFD = 3

// floorCluster is a set of floor server processes.
type floorCluster struct {
	dir     string
	addrs   []string
	servers []*localcluster.Process
}

// startFloor starts the servers in a new temporary directory. They inherit their listeners, so they
// can be dialed immediately. The caller must call close.
func startFloor(requestBytes int) (*floorCluster, error) {
	dir, err := os.MkdirTemp("", "multiraftd-benchmark-")
	if err != nil {
		return nil, err
	}

	c := &floorCluster{dir: dir}
	if err := c.start(requestBytes); err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

func (c *floorCluster) start(requestBytes int) error {
	var listeners []*net.TCPListener
	for range harness.ServerCount {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return err
		}
		defer listener.Close() // The server has its own file descriptor.

		listeners = append(listeners, listener)
		c.addrs = append(c.addrs, listener.Addr().String())
	}

	for i, listener := range listeners {
		logFile := filepath.Join(c.dir, fmt.Sprint("log", i+1))
		peers := slices.Concat(c.addrs[:i], c.addrs[i+1:])
		args := append([]string{FloorServerCase, logFile, strconv.Itoa(requestBytes)}, peers...)
		if err := c.startServer(listener, args); err != nil {
			return err
		}
	}
	return nil
}

func (c *floorCluster) startServer(listener *net.TCPListener, args []string) error {
	executable, err := os.Executable()
	if err != nil {
		return err
	}

	socket, err := listener.File()
	if err != nil {
		return err
	}
	defer socket.Close() // The server has its own file descriptor.

	cmd := exec.Command(executable, args...)
	cmd.ExtraFiles = []*os.File{socket}

	// The pipe stays open until either process exits, so the server cannot outlive the benchmark.
	if _, err := cmd.StdinPipe(); err != nil {
		return err
	}

	p, err := localcluster.StartProcess(cmd, c.outputFile())
	if err != nil {
		return err
	}

	c.servers = append(c.servers, p)
	return nil
}

func (c *floorCluster) outputFile() string { return filepath.Join(c.dir, "output") }

func (c *floorCluster) outputTail() string { return localcluster.ReadLogTail(c.outputFile()) }

func (c *floorCluster) pids() (pids []int) {
	for _, p := range c.servers {
		pids = append(pids, p.PID())
	}
	return pids
}

// close kills the servers and deletes their data. It returns an error if a server has exited.
func (c *floorCluster) close() (err error) {
	for _, p := range c.servers {
		if !p.Running() {
			err = errors.Join(err, fmt.Errorf("a floor server exited unexpectedly:\n%s", c.outputTail()))
			continue
		}

		_, killErr := p.Kill()
		err = errors.Join(err, killErr)
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

// RunFloorServer runs one server of the floor, until ctx is done or standard input is closed. The
// arguments are the log file, the size of a request, and the addresses of the other two servers.
func RunFloorServer(ctx context.Context, args []string) error {
	if len(args) != 4 {
		return fmt.Errorf("%s is started by `bench cost`, and cannot be run directly", FloorServerCase)
	}

	requestBytes, err := strconv.Atoi(args[1])
	if err != nil {
		return fmt.Errorf("parsing the request size: %w", err)
	}

	listener, err := net.FileListener(os.NewFile(listenerFD, "listener"))
	if err != nil {
		return err
	}
	defer listener.Close() // The process is about to exit.

	file, err := os.OpenFile(args[0], os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close() // Every acknowledged write is already fsynced.

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	s := &floorServer{requestBytes: requestBytes, peers: args[2:], log: newFloorLog(dataSyncedFile{file})}
	go func() { stop(s.log.run(ctx)) }()
	go func() { stop(s.serve(ctx, listener)) }()
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		stop(err)
	}()

	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
