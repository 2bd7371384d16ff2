package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/trial"
)

const serverCount = 3

// serverSet holds the server processes of one benchmarked system, with their data directory and
// listener addresses.
type serverSet struct {
	dir         string
	clientAddrs []string // client listener addresses
	peerAddrs   []string // peer listener addresses
	processes   []*localcluster.Process
}

// withServers calls f with a new directory and free addresses, and then kills the servers that f
// started.
func withServers[T any](f func(*serverSet) (T, error)) (result T, err error) {
	dir, err := os.MkdirTemp("", "multiraftd-peers-")
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	base, err := localcluster.FreePorts(2 * serverCount)
	if err != nil {
		return result, err
	}

	s := &serverSet{dir: dir}
	for i := range serverCount {
		s.clientAddrs = append(s.clientAddrs, fmt.Sprintf("127.0.0.1:%d", base+i))
		s.peerAddrs = append(s.peerAddrs, fmt.Sprintf("127.0.0.1:%d", base+serverCount+i))
	}
	defer func() { err = errors.Join(err, s.close()) }()
	return f(s)
}

// start starts the next server.
func (s *serverSet) start(program string, args ...string) error {
	p, err := localcluster.StartProcess(exec.Command(program, args...), s.logFile(len(s.processes)))
	if err != nil {
		return err
	}
	s.processes = append(s.processes, p)
	return nil
}

func (s *serverSet) logFile(i int) string {
	return filepath.Join(s.dir, fmt.Sprintf("server%d.log", i+1))
}

func (s *serverSet) dataDir(i int) string { return filepath.Join(s.dir, fmt.Sprintf("data%d", i+1)) }

// runLoad runs a load generator against the servers. If a server has exited, the error includes the
// end of its log.
func (s *serverSet) runLoad(ctx context.Context, l runParams, program string, args ...string) (trial.Results, error) {
	f, err := trial.RunLoadGenerator(exec.CommandContext(ctx, l.programPath(program), append(l.flags("-"), args...)...))
	for i, p := range s.processes {
		if !p.Running() {
			err = errors.Join(err, fmt.Errorf("server %d has ended by itself; the end of its log:\n%s",
				i+1, localcluster.ReadLogTail(s.logFile(i))))
		}
	}
	return f, err
}

func (s *serverSet) close() error {
	var errs []error
	for _, p := range s.processes {
		if p.Running() {
			_, err := p.Kill()
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// newNATSBenchmark returns the run function for NATS JetStream. syncInterval is the value of the
// NATS option sync_interval, or empty for the default.
func newNATSBenchmark(syncInterval string) func(context.Context, runParams) (trial.Results, error) {
	return func(ctx context.Context, l runParams) (trial.Results, error) {
		return withServers(func(s *serverSet) (trial.Results, error) {
			for i := range serverCount {
				file := filepath.Join(s.dir, fmt.Sprintf("server%d.conf", i+1))
				if err := os.WriteFile(file, []byte(natsConfig(s, i, syncInterval)), 0o644); err != nil {
					return trial.Results{}, err
				}
				if err := s.start(l.programPath("nats-server"), "--config", file); err != nil {
					return trial.Results{}, err
				}
			}
			return s.runLoad(ctx, l, "natsload", "-addr", "nats://"+strings.Join(s.clientAddrs, ",nats://"))
		})
	}
}

func natsConfig(s *serverSet, i int, syncInterval string) string {
	if syncInterval != "" {
		syncInterval = "\n  sync_interval: " + syncInterval
	}

	return fmt.Sprintf(`server_name: server%d
listen: %q
cluster {
  name: compare
  listen: %q
  routes: ["nats-route://%s"]
}
jetstream {
  store_dir: %q%s
}
`, i+1, s.clientAddrs[i], s.peerAddrs[i], strings.Join(s.peerAddrs, `", "nats-route://`), s.dataDir(i), syncInterval)
}

func runEtcd(ctx context.Context, l runParams) (trial.Results, error) {
	return withServers(func(s *serverSet) (trial.Results, error) {
		for i := range serverCount {
			if err := s.start(l.programPath("etcd"), etcdFlags(s, i)...); err != nil {
				return trial.Results{}, err
			}
		}
		return s.runLoad(ctx, l, "etcdload", "-addr", strings.Join(s.clientAddrs, ","))
	})
}

func etcdFlags(s *serverSet, i int) []string {
	members := make([]string, serverCount)
	for j, addr := range s.peerAddrs {
		members[j] = fmt.Sprintf("server%d=http://%s", j+1, addr)
	}

	client := "http://" + s.clientAddrs[i]
	peer := "http://" + s.peerAddrs[i]
	return []string{"--name", fmt.Sprintf("server%d", i+1), "--data-dir", s.dataDir(i),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(members, ","), "--initial-cluster-state", "new",
		"--quota-backend-bytes", fmt.Sprint(8 << 30), "--log-level", "warn"}
}

// runDragonboat benchmarks dragonboat. It starts no servers, because dragonboat is a library that
// runs inside the load generator.
func runDragonboat(ctx context.Context, l runParams) (trial.Results, error) {
	return withServers(func(s *serverSet) (trial.Results, error) {
		return s.runLoad(ctx, l, "dragonboatload", "-addr", strings.Join(s.peerAddrs, ","), "-dir", s.dir)
	})
}
