package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/internal/mirror/source"
)

const (
	groupsPerRequest = 100
	// These limits bound the memory for the source's consumer groups.
	sourceGroupsMax       = 50_000
	sourceOffsetsBytesMax = 32 << 20
	committedOffsetBytes  = 64 // counted for each offset, in addition to its metadata
)

// sourceGroup is a consumer group of the source.
type sourceGroup struct {
	name       string
	hasMembers bool
	offsets    []committedOffset // sorted by topic and partition
	err        error             // why the offsets could not be read
}

type committedOffset struct {
	topicPartition
	offset   int64
	metadata string
}

// consumerGroups returns the selected consumer groups, sorted by name. It reads the members before
// the offsets, so a group without members has its final offsets.
func (s *sourceCluster) consumerGroups(ctx context.Context, selects func(string) bool) ([]sourceGroup, error) {
	listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	listed, err := kadm.NewClient(s.client).ListGroups(listCtx)
	if err != nil {
		return nil, fmt.Errorf("list the source's consumer groups: %w", err)
	}

	selected := slices.DeleteFunc(listed.Sorted(), func(g kadm.ListedGroup) bool {
		return g.GroupType == "share" || !selects(g.Group)
	})
	if len(selected) > sourceGroupsMax {
		return nil, fmt.Errorf("the source has %d consumer groups, but the limit is %d; select fewer with --group",
			len(selected), sourceGroupsMax)
	}

	var groups []sourceGroup
	bytesLeft := sourceOffsetsBytesMax
	for chunk := range slices.Chunk(selected, groupsPerRequest) {
		groups = append(groups, s.readGroups(ctx, chunk, &bytesLeft)...)
		if bytesLeft < 0 {
			return nil, fmt.Errorf(
				"the source's committed offsets exceed %d MiB; select fewer consumer groups with --group",
				sourceOffsetsBytesMax>>20)
		}
	}
	return groups, nil
}

func (g *sourceGroup) offsetBytes() (bytes int) {
	for i, o := range g.offsets {
		bytes += committedOffsetBytes + len(o.metadata)
		if i == 0 || g.offsets[i-1].topic != o.topic {
			bytes += len(o.topic)
		}
	}
	return bytes
}

// readGroups subtracts the size of the offsets from bytesLeft, and stops when that is negative.
func (s *sourceCluster) readGroups(ctx context.Context, listed []kadm.ListedGroup, bytesLeft *int) []sourceGroup {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	admin := kadm.NewClient(s.client)
	names := make([]string, len(listed))
	groups := make([]sourceGroup, len(listed))
	for i, g := range listed {
		names[i] = g.Group
		groups[i] = sourceGroup{name: g.Group, hasMembers: g.State != "Empty" && g.State != "Dead"}
		if g.State == "" { // before Kafka 2.6
			described, err := admin.DescribeGroups(ctx, g.Group)
			groups[i].hasMembers = len(described[g.Group].Members) > 0
			groups[i].err = errors.Join(err, described.Error())
		}
	}

	fetched := admin.FetchManyOffsets(ctx, names...)
	for i := range groups {
		r := fetched[names[i]]
		if errors.Is(r.Err, source.ErrResponseRejected) { // too large for one response
			r = admin.FetchManyOffsets(ctx, names[i])[names[i]]
		}

		groups[i].setOffsets(r)
		*bytesLeft -= groups[i].offsetBytes()
		if *bytesLeft < 0 {
			break
		}
	}
	return groups
}

func (g *sourceGroup) setOffsets(r kadm.FetchOffsetsResponse) {
	if errors.Is(r.Err, kerr.GroupIDNotFound) { // deleted since it was listed
		return
	}
	if err := errors.Join(g.err, r.Err, r.Fetched.Error()); err != nil {
		g.err = fmt.Errorf("read the committed offsets at the source: %w", err)
		return
	}

	for _, o := range r.Fetched.Sorted() {
		if o.At >= 0 {
			g.offsets = append(g.offsets, committedOffset{topicPartition{o.Topic, o.Partition}, o.At, o.Metadata})
		}
	}
}
