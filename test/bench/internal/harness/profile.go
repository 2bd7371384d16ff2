package harness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
)

// HTTPGet returns the body that a multiraftd node with the HTTP address addr serves at path.
func HTTPGet(ctx context.Context, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: HTTP status %s", path, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// SaveProfile writes the named pprof profile of a multiraftd node to file.
func (c *Cluster) SaveProfile(ctx context.Context, node int, name, file string) error {
	profile, err := HTTPGet(ctx, c.Nodes.HTTPAddr(node), "/debug/pprof/"+name)
	if err != nil {
		return fmt.Errorf("profiling node %d: %w", node, err)
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, profile, 0o644)
}

// SaveCPUProfile profiles a multiraftd node for the given time, and writes the profile to file.
func (c *Cluster) SaveCPUProfile(ctx context.Context, node, seconds int, file string) error {
	return c.SaveProfile(ctx, node, fmt.Sprint("profile?seconds=", seconds), file)
}

// NodeProfileFile returns the file in which SaveCPUProfilesDuring saves a node's profile.
func NodeProfileFile(prefix string, node int) string {
	return fmt.Sprintf("%s-node%d.prof", prefix, node)
}

// SaveCPUProfilesDuring calls load, and meanwhile saves each node's CPU profile as PREFIX-nodeN.prof.
func (c *Cluster) SaveCPUProfilesDuring(ctx context.Context, seconds int, prefix string, load func() error) error {
	var wg sync.WaitGroup
	errs := make([]error, 1+len(c.Brokers))
	for node := 1; node <= len(c.Brokers); node++ {
		wg.Go(func() { errs[node] = c.SaveCPUProfile(ctx, node, seconds, NodeProfileFile(prefix, node)) })
	}

	errs[0] = load()
	wg.Wait()
	return errors.Join(errs...)
}
