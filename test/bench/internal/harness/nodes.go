package harness

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const clusterHealthTimeout = 60 * time.Second

// WithNodes starts multiraftd nodes in a new temporary directory, calls f once they are healthy, and
// removes them. It fails if a node exited unexpectedly.
func WithNodes(ctx context.Context, config localcluster.Config, f func(*localcluster.Cluster) error) (err error) {
	config.Dir, err = os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(config.Dir)) }()

	c, err := localcluster.New(config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	if err := c.StartAll(); err != nil {
		return err
	}

	waiting, cancel := context.WithTimeout(ctx, clusterHealthTimeout)
	defer cancel()

	if err := c.WaitHealthy(waiting); err != nil {
		return err
	}
	return errors.Join(f(c), c.UnexpectedExitError())
}
