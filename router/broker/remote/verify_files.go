package remote

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// fileCheckWait is how long one call waits for a fileCheck.
const fileCheckWait = time.Second

// verifySection reads a section as a restore does. See tiering.IsLost for the error.
func (a *Admin) verifySection(o *partition.RemoteObject, i int) error {
	data, err := a.monitor.Section(o, i)
	if err != nil {
		return err
	}

	cursor := remoteformat.Cursor{Start: int64(o.From), End: int64(o.To()), Next: int64(o.From)}
	if i > 0 {
		cursor.Next = int64(o.Sections[i-1].End)
	}

	section := remoteformat.Section{Bytes: o.Sections[i].Bytes, Checksum: o.Sections[i].Checksum}
	if _, err := cursor.ReadSection(data, section); err != nil {
		return fmt.Errorf("read the object %s: %w: section %d: %v", o.Name, tiering.ErrObjectCorrupt, i, err)
	}
	return nil
}

// fileCheck reads what a restore needs besides a partition's committed objects. It can outlast a call.
type fileCheck struct {
	done   chan struct{}
	damage *remoteformat.Damage // the first that was found
	err    error
}

// verifyFiles is the last step of a partition's verification. The caller holds verifySlot.
func (a *Admin) verifyFiles(
	ctx context.Context, h *dispatch.ReplicaHandle, from raftcore.Offset, topicID uint64, index int,
) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
	prefix := tiering.PartitionPrefix(topicID, index)
	check := a.fileChecks[prefix]
	if check == nil {
		check = &fileCheck{done: make(chan struct{})}
		a.fileChecks[prefix] = check
		go func() {
			a.fileCheckSlot <- struct{}{}
			check.damage, check.err = findDamagedFile(a.monitor.storage, topicID, index)
			<-a.fileCheckSlot
			close(check.done)
		}()
	}

	select {
	case <-check.done:
		delete(a.fileChecks, prefix)
	case <-time.After(fileCheckWait):
		return &multiraftv1.VerifyRemoteObjectsResponse{NextOffset: int64(max(from, 1))}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if check.err != nil {
		return nil, check.err
	}

	unlisted, err := a.listUnlisted(h, prefix)
	resp := &multiraftv1.VerifyRemoteObjectsResponse{Unlisted: unlisted}
	if d := check.damage; d != nil {
		resp.Object = &multiraftv1.RemoteObject{
			Name: d.File, GroupId: uint64(h.Group), FirstOffset: d.Start, EndOffset: d.End,
			Problem: fmt.Sprintf("a restore from the bucket would fail at %s: %s", d.File, d.Problem),
		}
	}
	return resp, err
}

// findDamagedFile returns nil if a restore can read the partition's index files and the cluster's own files.
func findDamagedFile(s *tiering.Storage, topicID uint64, index int) (*remoteformat.Damage, error) {
	reader, err := remoteformat.NewReader(s.Files, s.Recovery)
	if err != nil {
		return nil, err
	}

	p, err := reader.ReadPartition(topicID, index)
	if err != nil {
		return nil, err
	}
	if len(p.Damage) > 0 {
		return p.Damage[0], nil
	}

	for _, file := range []struct {
		name       string
		isRequired bool
		decode     func([]byte) error
	}{
		{remoteformat.CatalogName, len(p.Extents) > 0, decodesWith(remoteformat.DecodeCatalog)},
		{remoteformat.ConsumersName, false, decodesWith(remoteformat.DecodeConsumers)},
		{remoteformat.SchemasName, false, decodesWith(remoteformat.DecodeSchemas)},
	} {
		data, err := s.Files.Get(file.name)
		switch {
		case err == nil:
			err = file.decode(data)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("read %s: %w", file.name, err)
		case !file.isRequired:
			continue
		}

		if err != nil {
			return &remoteformat.Damage{File: file.name, Start: p.Start, End: p.End, Problem: err.Error()}, nil
		}
	}
	return nil, nil
}

func decodesWith[T any](decode func([]byte) (T, error)) func([]byte) error {
	return func(data []byte) error {
		_, err := decode(data)
		return err
	}
}
