package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

const (
	// catalogRetryInterval is the wait after a failure.
	catalogRetryInterval = 5 * time.Second
	// An upload reads the catalog's stamp up to catalogPollsMax times, catalogPollInterval apart.
	catalogPollInterval = 250 * time.Millisecond
	catalogPollsMax     = 40
	// stampCheckInterval is the time between two checks for a delayed upload of an earlier leader.
	stampCheckInterval = time.Minute
)

var errCatalogOutdated = errors.New("the list of topics and ACLs in the bucket is outdated, and must be written " +
	"before new records: check that the metadata group has a leader that can write to the bucket")

// catalogWriter is the state of keepCatalogCurrent. Its zero value makes the next upload due.
type catalogWriter struct {
	written              *remoteformat.Catalog // without WrittenAt
	stamp                tiering.CatalogStamp
	writtenAt, checkedAt time.Time
}

// keepCatalogCurrent writes the catalog while this node is the metadata leader. It also writes an unchanged
// one regularly, because a delayed upload of an earlier leader can replace it.
func (m *Monitor) keepCatalogCurrent(ctx context.Context) {
	var w catalogWriter
	for wait := pollInterval; async.Sleep(ctx, wait); {
		var err error
		mayWrite := m.ownsBucketAsLeader()
		if mayWrite {
			err = m.updateCatalog(ctx, &w)
		}
		if ctx.Err() != nil {
			return
		}

		wait = pollInterval
		if err != nil {
			wait = catalogRetryInterval
		}
		if err != nil || !mayWrite {
			w = catalogWriter{}
		}

		m.isCatalogOwner.Store(w.written != nil)
		m.recordProblem(&m.catalogProblem, err)
	}
}

func (m *Monitor) ownsBucketAsLeader() bool {
	meta := m.storage.Metadata()
	claimed := meta.RemoteStorage()
	return claimed != nil && !claimed.GetIsClaiming() && !claimed.GetHasConflict() && meta.UsesRemoteStorage() &&
		m.currentInputs().isLeader
}

// mayDescribeCluster reports whether this node is the one that writes the files beside the catalog.
func (m *Monitor) mayDescribeCluster() bool { return m.isCatalogOwner.Load() && m.ownsBucketAsLeader() }

// putDescription writes the catalog or a file beside it, unless a clone has been found.
func (m *Monitor) putDescription(name string, data []byte) error {
	err := m.storage.CheckDescribe()
	if err == nil {
		err = m.storage.Bucket.Put(name, data)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

func (m *Monitor) tokenLifetime() time.Duration {
	return time.Duration(m.storage.TokenLifetimeMillis()) * time.Millisecond
}

// metadataStatus returns the zero status while the node has no running replica of the metadata.
func (m *Monitor) metadataStatus() *actors.Status {
	if h, ok := m.deps.Backend.Table().Replica(raftcore.MetadataGroup); ok && h.Status.Load() != nil {
		return h.Status.Load()
	}
	return new(actors.Status)
}

func (m *Monitor) updateCatalog(ctx context.Context, w *catalogWriter) error {
	applied := m.metadataStatus().Applied
	isFresh := time.Since(w.writtenAt) < m.tokenLifetime()
	if isFresh && applied == w.stamp.Index && time.Since(w.checkedAt) < stampCheckInterval {
		return nil
	}

	if err := m.storage.CheckUpload(); err != nil {
		return err
	}

	found, err := m.storage.ReadCatalogStamp()
	if err != nil {
		return err
	}

	ctx, cancel := request.WithDefaultTimeout(access.ContextWithoutCaller(ctx))
	defer cancel()
	if m.deps.Proposer.AwaitCurrentMetadata(ctx) != nil {
		*w = catalogWriter{}
		return nil // no problem of the bucket; health reports a metadata group without a quorum
	}

	// The metadata now has everything that the writer of the stamp had, if that was this cluster. The
	// published status can lag behind.
	meta := m.storage.Metadata()
	isOwn := func() bool { return m.storage.StampOf(meta, m.metadataStatus().Last).Includes(found) }
	if !isOwn() && async.Sleep(ctx, pollInterval) && !isOwn() {
		return errors.Join(m.storage.ReportConflict(), tiering.ErrConflict)
	}
	if !isOwn() {
		return ctx.Err()
	}

	catalog, stamp := m.describeCluster(meta), m.storage.StampOf(meta, applied)
	if !isFresh || found != w.stamp || !reflect.DeepEqual(catalog, w.written) {
		if err := m.writeCatalog(*catalog); err != nil {
			return err
		}
		w.writtenAt = time.Now()
	}

	w.written, w.stamp, w.checkedAt = catalog, stamp, time.Now()
	if stamp == found {
		return nil
	}
	return m.storage.WriteCatalogStamp(stamp)
}

func (m *Monitor) writeCatalog(catalog remoteformat.Catalog) error {
	catalog.WrittenAt = time.Now().UTC()
	data, err := catalog.Encode()
	if err != nil {
		return fmt.Errorf("encode %s: %w", remoteformat.CatalogName, err)
	}
	return m.putDescription(remoteformat.CatalogName, data)
}

// awaitCatalog implements tiering.Storage.AwaitCatalog. It does not wait for a metadata leader of release
// 0.6.0, which writes no stamp, nor during a conflict, when a restore takes no new object.
func (m *Monitor) awaitCatalog() error {
	want := m.storage.StampOf(m.storage.Metadata(), m.metadataStatus().Applied)
	if seen := m.seenStamp.Load(); seen != nil && seen.Includes(want) {
		return nil
	}

	for range catalogPollsMax {
		if !m.deps.Backend.Version().Has(raftcore.FeatureCompleteCopies) ||
			m.storage.Metadata().RemoteStorage().GetHasConflict() {
			return nil
		}

		found, err := m.storage.ReadCatalogStamp()
		if err != nil {
			return err
		}
		if found.Includes(want) {
			m.seenStamp.Store(&want)
			return nil
		}

		if !async.Sleep(m.deps.CallTracker.DrainStartedCtx, catalogPollInterval) {
			break
		}
	}

	// A copy of the bucket never gets the stamp. The check then makes another node take over.
	return cmp.Or(m.storage.CheckShared(), errCatalogOutdated)
}
