package jaeger

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// pollInterval is the time between two readiness checks.
const pollInterval = 50 * time.Millisecond

// Server is a Jaeger process on loopback, with in-memory storage.
type Server struct {
	QueryClient
	OTLPEndpoint string // endpoint to which spans are exported
	cmd          *exec.Cmd
	exited       chan struct{} // closed when the process has exited
}

// Start starts Jaeger on free ports and waits until it is ready. Its output goes to a file in dir.
func Start(ctx context.Context, binary, dir string) (*Server, error) {
	base, err := localcluster.FreePorts(7)
	if err != nil {
		return nil, err
	}

	port := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", base+i) }
	log, err := os.Create(filepath.Join(dir, "jaeger.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close() // The child process has its own file descriptor for the log.

	s := &Server{
		QueryClient:  QueryClient{"http://" + port(0)},
		OTLPEndpoint: "http://" + port(1),
		exited:       make(chan struct{}),
	}

	s.cmd = exec.Command(binary, "--memory.max-traces", "20000",
		"--query.http-server.host-port", port(0), "--collector.otlp.grpc.host-port", port(1),
		"--collector.otlp.http.host-port", port(2),
		"--collector.grpc-server.host-port", port(3), "--collector.http-server.host-port", port(4),
		"--query.grpc-server.host-port", port(5),
		"--admin.http.host-port", port(6))

	s.cmd.Stdout = log
	s.cmd.Stderr = log
	if err := s.cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting Jaeger: %w", err)
	}

	go func() {
		defer close(s.exited)
		_ = s.cmd.Wait() // The result does not matter: Jaeger runs until it is killed.
	}()
	if err := s.waitReady(ctx, port(6), port(1)); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// waitReady waits until the admin endpoint returns 200 and the collector accepts connections.
func (s *Server) waitReady(ctx context.Context, admin, otlp string) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for {
		if resp, err := http.Get("http://" + admin + "/"); err == nil {
			ok := resp.StatusCode == http.StatusOK
			resp.Body.Close() // The body is not needed, so a Close error does not matter.
			if ok {
				conn, err := net.Dial("tcp", otlp)
				if err == nil {
					return conn.Close()
				}
			}
		}

		select {
		case <-tick.C:
		case <-s.exited:
			return fmt.Errorf("jaeger has ended: %v; see its log", s.cmd.ProcessState)
		case <-ctx.Done():
			return fmt.Errorf("jaeger is not ready: %w", ctx.Err())
		}
	}
}

// Close kills the process and waits for its exit.
func (s *Server) Close() {
	_ = s.cmd.Process.Kill() // The process may have exited already.
	<-s.exited
}
