package backup

import (
	"context"
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
)

// concurrentIndexReadsMax hides the latency of an object store, because index files are small.
const concurrentIndexReadsMax = 32

// remoteFiles implements remoteformat.Files.
type remoteFiles struct {
	ctx    context.Context
	source *remoteSource
}

func (f remoteFiles) List(prefix string, each func(name string) error) error {
	return f.source.lister.ListPrefix(f.ctx, f.source.prefix+prefix, func(name string) error {
		f.source.markProgress()
		return each(strings.TrimPrefix(name, f.source.prefix))
	})
}

func (f remoteFiles) Get(name string) ([]byte, error) {
	return f.source.readFile(f.ctx, f.source.prefix+name)
}

// loadPartitions makes the restorable objects of the topics' partitions their segments.
func (s *remoteSource) loadPartitions(ctx context.Context, topics []*Topic, progress *Progress) error {
	reader, err := remoteformat.NewReader(remoteFiles{ctx, s}, s.catalog.Recovery)
	if err != nil {
		return err
	}

	type job struct {
		topic     *Topic
		partition *Partition
		found     *remoteformat.Partition
	}
	var jobs []job
	for _, t := range topics {
		for i := range t.Partitions {
			jobs = append(jobs, job{topic: t, partition: &t.Partitions[i]})
		}
	}

	progress.startPhase("listing", 0, len(jobs))
	err = async.Try(ctx, concurrentIndexReadsMax, len(jobs), func(_ context.Context, i int) (err error) {
		defer progress.markPartitionDone()
		jobs[i].found, err = reader.ReadPartition(jobs[i].topic.ID, int(jobs[i].partition.Partition))
		return err
	})

	for i := 0; i < len(jobs) && err == nil; i++ {
		err = s.fillPartition(jobs[i].topic, jobs[i].partition, jobs[i].found)
	}
	return err
}

func (s *remoteSource) fillPartition(t *Topic, p *Partition, found *remoteformat.Partition) error {
	name := fmt.Sprintf("%s/%d", t.Name, p.Partition)
	for _, d := range found.Damage {
		err := corruptBackupError(s.prefix+d.File, "%s (offsets %d to %d of %s)", d.Problem, d.Start, d.End-1, name)
		if !s.options.SkipDamaged {
			return err
		}
		s.note("restoring only what is intact: " + err.Error())
	}
	for _, note := range found.Notes {
		s.note(name + ": " + note)
	}

	p.Start, p.End = found.Start, found.End
	for _, e := range found.Extents {
		size := (&remoteformat.Object{Sections: e.Sections}).Bytes()
		p.Segments = append(p.Segments, Segment{File: s.prefix + e.File, Start: e.From, End: e.End, Bytes: size})
		s.objectByFile[s.prefix+e.File] = remoteObject{e, name}
	}
	return nil
}
