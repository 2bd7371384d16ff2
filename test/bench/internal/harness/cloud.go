package harness

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

// mountVolumes mounts an empty volume at each data directory, unless config is nil.
func (c *Cluster) mountVolumes(config *cloudvolume.Config) error {
	for i := 0; config != nil && i < len(c.DataDirs); i++ {
		v, err := cloudvolume.Mount(c.DataDirs[i], *config)
		if err != nil {
			return err
		}

		c.Volumes = append(c.Volumes, v)
		c.cleanups = append(c.cleanups, v.Close)
		if err := emptyDir(c.DataDirs[i]); err != nil { // Kafka rejects lost+found
			return err
		}
	}
	return nil
}

func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// delayedAddr returns the address of a new proxy to addr, with the delay of config.
func (c *Cluster) delayedAddr(addr string, config Config) (string, error) {
	proxy, err := startDelayingProxy(addr, config.RoundTrip)
	if err != nil {
		return "", err
	}

	c.cleanups = append(c.cleanups, proxy.Close)
	return proxy.Addr(), nil
}

// Wipe kills a server and deletes its data.
func (c *Cluster) Wipe(ctx context.Context, brokerID int) error {
	if err := c.Kill(brokerID); err != nil {
		return err
	}
	if err := emptyDir(c.DataDirs[brokerID-1]); err != nil || c.Nodes != nil {
		return err
	}
	return c.kafka.FormatServer(ctx, brokerID-1)
}

// StartReplacement starts a server in place of a wiped one, which must not be the first.
func (c *Cluster) StartReplacement(brokerID int) error {
	i := brokerID - 1
	if c.Nodes != nil {
		err := c.Nodes.Join(brokerID, c.Nodes.PeerAddr(1))
		c.PIDs[i] = c.Nodes.PID(brokerID)
		return err
	}

	p, err := c.kafka.Start(i, c.kafkaLogFile(i))
	if err == nil {
		c.kafkaServers[i], c.PIDs[i] = p, p.PID()
	}
	return err
}
