package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"path/filepath"
	"time"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/node/internal/remotestore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

const (
	remoteVerifyAfterDefault = 10 * time.Minute
	// remoteVerifyAfterMax keeps the wait for verification well below remoteSweepAfter.
	remoteVerifyAfterMax = 6 * time.Hour
	remoteSweepAfter     = 24 * time.Hour

	// The memory of uploads and verifications limits them further.
	remoteUploadWorkers       = 16
	remoteVerificationWorkers = 16
	remoteSweepWorkers        = 4
)

// RemoteStore is the object store of tiered storage, such as a [RemoteDirectory].
type RemoteStore = objstore.Store

// RemoteDirectory returns a RemoteStore in an existing directory, which all nodes must share under
// the same absolute path.
func RemoteDirectory(dir string) (RemoteStore, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	return objstore.NewSharedDirectory(dir), nil
}

func (c *Config) remoteLocation() string {
	if c.RemoteStorage == nil {
		return ""
	}
	return c.RemoteStorage.String()
}

func (c *Config) validateRemoteStorage(reportProblem func(string, ...any)) {
	if c.RemoteVerifyAfter > remoteVerifyAfterMax {
		reportProblem("--remote-verify-after %v is out of range: the maximum is %v",
			c.RemoteVerifyAfter, remoteVerifyAfterMax)
	}
	if c.RemoteStorage == nil {
		return
	}

	location := c.remoteLocation()
	if location == "" || len(location) > metadata.NodeFieldBytesMax || !utf8.ValidString(location) {
		reportProblem("--remote-storage %.100q must be 1 to %d bytes of UTF-8", location, metadata.NodeFieldBytesMax)
	}

	// Replacing a node would otherwise delete the only copy of the remote records.
	if dir, err := filepath.Abs(c.DataDir); err == nil && c.DataDir != "" {
		if rel, err := filepath.Rel(dir, location); err == nil && filepath.IsLocal(rel) {
			reportProblem("--remote-storage %s is inside --data-dir: use a directory that all nodes share", location)
		}
	}
}

// newRemoteStorage returns nil if the node has no remote storage. Requests end when ctx is done.
func (n *Node) newRemoteStorage(ctx context.Context) *tiering.Storage {
	if n.cfg.RemoteStorage == nil {
		return nil
	}

	workers := func(count int) func(func()) { return remotestore.NewWorkers(ctx, count, n.backgroundReads.Go) }
	share := capacity.RemoteObject
	objectBytes := min(tiering.ObjectBytesMax, share.Of(n.cfg.MemoryBytes))
	bucket := remotestore.NewBucket(ctx, n.cfg.RemoteStorage, n.self.Cluster)
	return &tiering.Storage{
		Bucket:          bucket,
		Files:           bucket,
		Run:             workers(remoteUploadWorkers),
		RunVerification: workers(remoteVerificationWorkers),
		RunSweep:        workers(remoteSweepWorkers),
		Memory:          remotestore.NewMemory(ctx, share.Instances*share.Of(n.cfg.MemoryBytes)),
		Random: func() uint64 {
			var b [8]byte
			rand.Read(b[:]) // never fails
			return binary.BigEndian.Uint64(b[:])
		},
		Cluster:           n.self.Cluster,
		Recovery:          n.self.Recovery,
		Location:          n.cfg.remoteLocation(),
		Node:              n.self.NodeID,
		StartNumber:       n.self.Start,
		Metadata:          func() *metadata.State { return n.core.Table().Meta }, // first called after a tick
		VerifyAfterMillis: max(0, cmp.Or(n.cfg.RemoteVerifyAfter, remoteVerifyAfterDefault).Milliseconds()),
		SweepAfterMillis:  cmp.Or(n.cfg.remoteSweepAfter, remoteSweepAfter).Milliseconds(),
		ObjectBytesMax:    objectBytes,
	}
}
