package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
)

// remotePartition finds the committed and retained objects of one partition, and makes them its segments.
type remotePartition struct {
	*remoteSource
	*Partition
	topic *Topic

	// These describe the objects beyond the end, which no valid index lists.
	unconfirmedEnd           int64
	hasObjectsBeforeRecovery bool
}

func (p *remotePartition) filePrefix() string {
	return p.prefix + remoteformat.PartitionPrefix(p.topic.ID, int(p.Partition.Partition))
}

func (p *remotePartition) load(ctx context.Context) error {
	var indexes []remoteformat.IndexName
	var stored []remoteformat.ObjectName
	err := p.list(ctx, p.filePrefix(), func(name string) {
		name = strings.TrimPrefix(name, p.filePrefix())
		if n, ok := remoteformat.ParseIndexName(name); ok && n.Recovery == p.catalog.Recovery {
			indexes = append(indexes, n)
		} else if n, ok := remoteformat.ParseObjectName(name); ok {
			stored = append(stored, n)
		}
	})
	if err != nil {
		return fmt.Errorf("list %s: %w", p.filePrefix(), err)
	}

	p.Start = remoteformat.HighestLogStart(indexes)
	p.End = p.Start
	slices.SortFunc(indexes, func(a, b remoteformat.IndexName) int { return cmp.Compare(a.Start, b.Start) })
	for _, name := range indexes {
		if name.End <= p.End || name.Start == name.End { // expired, or written again by another leader
			continue
		}
		if err := p.skipIfAllowed(p.addObjects(ctx, name)); err != nil {
			return err
		}
	}

	p.findUnlisted(stored)
	return nil
}

// addObjects adds the objects of an index file that follow the partition's end.
func (p *remotePartition) addObjects(ctx context.Context, name remoteformat.IndexName) error {
	file := p.filePrefix() + name.String()
	data, err := p.readFile(ctx, file)
	if errors.Is(err, fs.ErrNotExist) {
		return corruptBackupError(file, "the file is missing")
	} else if err != nil {
		return err
	}

	index, err := remoteformat.DecodeIndex(name, data)
	if err != nil {
		return decodingError(file, err)
	}

	for i := range index.Objects {
		o := &index.Objects[i]
		n, _ := remoteformat.ParseObjectName(o.Name) // DecodeIndex has checked it
		switch {
		case n.End <= p.End:
			continue
		case n.Start < p.End && len(p.Segments) > 0:
			return corruptBackupError(file, "the object %s overlaps an earlier one, so a clone of the cluster "+
				"has used the bucket", o.Name)
		case n.Start > p.End:
			if err := p.skipIfAllowed(corruptBackupError(p.filePrefix()+remoteformat.IndexDirectory,
				"the index file for offsets %d to %d of %s is missing", p.End, n.Start-1, p)); err != nil {
				return err
			}
		}

		segment := Segment{File: p.filePrefix() + o.Name, Start: n.Start, End: n.End, Bytes: o.Bytes()}
		p.Segments, p.End = append(p.Segments, segment), n.End

		p.mu.Lock()
		p.objectByFile[segment.File] = remoteObject{o.Sections, p}
		p.mu.Unlock()
	}
	return nil
}

func (p *remotePartition) String() string {
	return fmt.Sprintf("%s/%d", p.topic.Name, p.Partition.Partition)
}

func (p *remotePartition) findUnlisted(stored []remoteformat.ObjectName) {
	for _, n := range stored {
		switch {
		case n.End <= p.End:
		case n.Recovery == p.catalog.Recovery:
			p.unconfirmedEnd = max(p.unconfirmedEnd, n.End)
		default:
			p.hasObjectsBeforeRecovery = true
		}
	}
}

func (p *remotePartition) noteOmissions() {
	if p.unconfirmedEnd > p.End {
		p.note(fmt.Sprintf("%s: offsets %d to %d are left out: they were uploaded, but the bucket does not show "+
			"whether the cluster had verified and committed them", p, p.End, p.unconfirmedEnd-1))
	}
	if p.hasObjectsBeforeRecovery {
		p.note(fmt.Sprintf("%s: objects from before a disaster recovery are left out, because the recovery "+
			"may have discarded their records", p))
	}
}
