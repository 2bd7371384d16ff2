package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/sectioncache"
)

// RemoteWaitMax is how long a request waits for the bucket, so that it gets an error that names
// the cause before its client gives up.
const RemoteWaitMax = 10 * time.Second

const remoteCacheBytesDefault = 256 << 20

// remoteSections returns the cached sections of remote objects, or nil if the node has no bucket.
func (r *Reader) remoteSections() partition.SectionSource {
	if r.sections == nil {
		return nil // a nil *Cache would not be a nil interface
	}
	return r.sections
}

// readError converts err for a client, unless NotifyWhenLoaded has to recognize it.
func (r *Reader) readError(err error) error {
	if errors.As(err, new(*sectioncache.PendingError)) {
		return err
	}
	return request.ClientError(r.deps.Backend, err)
}

// NotifyWhenLoaded reports whether a read has failed only because its records are still being loaded
// from remote storage. It then notifies w when the read is worth repeating.
func NotifyWhenLoaded(err error, w actors.Watcher) bool {
	pending, ok := errors.AsType[*sectioncache.PendingError](err)
	if ok {
		pending.Notify(w, func() { w.ReplicaChanged(true) })
	}
	return ok
}

// awaitRemoteSection waits for the section that err is about, if that is still being loaded. It
// reports whether the operation that returned err is worth repeating, which it is not after the deadline.
func awaitRemoteSection(ctx context.Context, err error, deadline time.Time) bool {
	pending, ok := errors.AsType[*sectioncache.PendingError](err)
	return ok && pending.Wait(ctx, deadline)
}

// HasRemoteRecords reports whether a search by time may have to wait for the bucket.
func (l *LeaderPartition) HasRemoteRecords() bool {
	s := l.replica.Status.Load()
	return s.Tiering.End > s.LogStart
}

// RemoteEnd returns the offset before which the retained records are only in the bucket, and whether
// tiered storage is on.
func (l *LeaderPartition) RemoteEnd() (end raftcore.Offset, isTiered bool) {
	topic, _ := l.reader.deps.Backend.Table().Meta.Topic(l.topicID)
	return l.replica.Status.Load().Tiering.End, metadata.IsTiered(topic.GetConfig())
}
