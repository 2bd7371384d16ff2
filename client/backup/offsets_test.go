package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// commitOffset commits an offset for a consumer group, with the metadata "by GROUP".
func (r *fixture) commitOffset(group, topic string, partition uint32, offset int64) {
	r.Helper()
	desc, err := r.client.Describe(r.ctx(), topic, false)
	r.must(err)
	r.must(r.client.CommitOffsets(r.ctx(), group, &multiraftv1.OffsetToCommit{
		TopicId:   desc.GetTopicId(),
		Partition: partition,
		Offset:    offset,
		Metadata:  "by " + group,
	}))
}

// committedOffsets lists the committed offsets of a consumer group as "topic/partition=offset
// metadata".
func (r *fixture) committedOffsets(group string) (all []string) {
	r.Helper()
	g, err := r.client.DescribeConsumerGroup(r.ctx(), group)
	r.must(err)
	for _, p := range g.GetPositions() {
		all = append(all, fmt.Sprintf("%s/%d=%d %s", p.GetTopic(), p.GetPartition(), p.GetCommitted(), p.GetMetadata()))
	}
	return all
}

func (r *fixture) wantCommitted(group string, want ...string) {
	r.Helper()
	for i := range want {
		want[i] += " by " + group
	}
	if got := r.committedOffsets(group); !slices.Equal(got, want) {
		r.Errorf("group %s has committed %q, want %q", group, got, want)
	}
}

// backUpWithCommittedOffsets makes a backup of a cluster with truncated partitions and two consumer
// groups.
func backUpWithCommittedOffsets(t *testing.T) (from *fixture, dir string) {
	from = newFixtureWithRecords(t)
	from.cluster.Truncate("a", 0)
	from.cluster.Truncate("a", 0)
	from.cluster.Truncate("a", 2) // leaves partition 2 empty
	from.commitOffset("g", "a", 0, 100)
	from.commitOffset("g", "a", 2, 40)
	from.commitOffset("g", "b", 0, 3)
	from.cluster.SetConsumerGroup(&multiraftv1.DescribeConsumerGroupResponse{
		Group: "h",
		Positions: []*multiraftv1.ConsumerPosition{
			{Topic: "b", TopicId: 2, Committed: new(int64(15)), CommittedTimeMs: 5, Metadata: "by h"}},
	})

	dir = newBackupDir(t)
	from.mustBackUp(dir)
	return from, dir
}

func TestCommittedOffsetsAreRestored(t *testing.T) {
	from, dir := backUpWithCommittedOffsets(t)
	m := mustVerify(t, dir)
	if !slices.Equal(m.ConsumerGroups(), []string{"g", "h"}) ||
		m.Topics[1].Partitions[0].Positions[1].CommittedMillis != 5 {
		t.Errorf("manifest = %+v, want consumer groups g and h, and CommittedMillis 5 for h", m)
	}

	to := newFixture(t)
	for range 2 { // the second restore must change nothing
		for _, r := range to.mustRestore(dir) {
			if slices.ContainsFunc(r.Groups, func(g RestoredGroup) bool { return g.Left != "" }) ||
				len(r.Groups) == 0 || len(r.Renumbered) > 0 {
				t.Errorf("Restore() = %+v, want consumer groups restored, none skipped and no renumbering", r)
			}
		}

		for p := range 3 {
			to.wantSameRecords("a", p, from, "a")
		}

		to.wantCommitted("g", "a/0=100", "a/2=40", "b/0=3")
		to.wantCommitted("h", "b/0=15")
	}

	desc, err := to.client.Describe(to.ctx(), "a", true)
	to.must(err)
	if p := desc.GetPartitions()[2]; p.GetLogStart() != 40 || p.GetHighWatermark() != 40 {
		t.Errorf("restored empty partition = %v, want log start offset and high watermark 40", p)
	}
}

func TestOffsetsRestoredTopicByTopic(t *testing.T) {
	_, dir := backUpWithCommittedOffsets(t)
	to := newFixture(t)
	for _, o := range []RestoreOptions{{Topics: []string{"b"}}, {Topics: []string{"a"}, As: "old"}} {
		o.Dir = dir
		_, err := Restore(to.ctx(), to.client, o)
		to.must(err)
	}
	to.wantCommitted("g", "b/0=3", "old/0=100", "old/2=40")
}

func TestRestoreSetsOffsetsOfAdvancedGroup(t *testing.T) {
	from, dir := backUpWithCommittedOffsets(t)
	from.commitOffset("g", "a", 0, 101)
	from.commitOffset("g", "b", 0, 4)

	_, err := Restore(from.ctx(), from.client, RestoreOptions{Dir: dir, Topics: []string{"b"}, As: "c"})
	from.must(err)
	from.wantCommitted("g", "a/0=101", "a/2=40", "b/0=4", "c/0=3")
}

func TestRestoreRefusesGroupWithMembers(t *testing.T) {
	_, dir := backUpWithCommittedOffsets(t)
	to := newFixture(t)
	to.cluster.SetConsumerGroup(&multiraftv1.DescribeConsumerGroupResponse{
		Group:   "h",
		Members: []*multiraftv1.ConsumerGroupMember{{MemberId: "m"}},
	})

	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	wantError(t, err, ErrRefused, "have members: h;", "--no-consumers")
	if topics, err := to.client.ListTopics(to.ctx()); err != nil || len(topics) > 0 {
		t.Errorf("ListTopics() = %v, %v, want no topics after a refusal", topics, err)
	}

	// The group has no offset in this topic.
	_, err = Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Topics: []string{"a"}})
	to.must(err)
}

func TestRepeatedRestoreKeepsProgressOfGroup(t *testing.T) {
	_, dir := backUpWithCommittedOffsets(t)
	to := newFixture(t)
	to.mustRestore(dir)
	to.commitOffset("g", "b", 0, 9)

	for _, r := range to.mustRestore(dir) {
		if hasMoved := r.Groups[0].Left != ""; hasMoved != (r.As == "b") {
			t.Errorf("Restore() has the groups %+v for topic %s, want g left alone only in b", r.Groups, r.As)
		}
	}
	to.wantCommitted("g", "a/0=100", "a/2=40", "b/0=9")
}

func TestRestoreCanSkipCommittedOffsets(t *testing.T) {
	from, dir := backUpWithCommittedOffsets(t)
	to := newFixture(t)
	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, NoConsumers: true})
	to.must(err)
	_, err = to.client.DescribeConsumerGroup(to.ctx(), "g")
	wantError(t, err, client.UnknownConsumerGroup)

	res, err := Backup(from.ctx(), from.client, Options{Dir: newBackupDir(t), NoConsumers: true})
	from.must(err)
	if groups := res.Manifest.ConsumerGroups(); len(groups) > 0 || len(res.Notes) > 0 {
		t.Errorf("Backup(NoConsumers) = consumer groups %v, notes %q, want neither", groups, res.Notes)
	}
}

func TestRenumberingShiftsCommittedOffsets(t *testing.T) {
	_, dir := backUpWithCommittedOffsets(t)
	to := newFixture(t)
	for range 2 {
		_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Renumber: true})
		to.must(err)
		to.wantCommitted("g", "a/0=98", "a/2=0", "b/0=3")
	}

	// After a restore with Renumber, restoring again without it must fail.
	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	wantError(t, err, ErrOffsets, "--renumber", "partition 0 starts at offset 0, but offset 2 was requested")
}

func TestOffsetsClampedToBackupRange(t *testing.T) {
	r := newFixtureWithRecords(t)
	r.cluster.Truncate("a", 0)
	r.commitOffset("ahead", "a", 0, 1000)
	r.commitOffset("behind", "a", 0, 0)

	dir := newBackupDir(t)
	res := r.mustBackUp(dir)
	if len(res.Notes) != 2 || !strings.Contains(res.Notes[0], "ahead in partition a/0 (offset 1000 stored as 313)") ||
		!strings.Contains(res.Notes[1], "behind in partition a/0 (offset 0 stored as 1)") {
		t.Errorf("Backup() notes = %q, want two: committed offset 1000 stored as 313, and 0 stored as 1", res.Notes)
	}

	to := newFixture(t)
	to.mustRestore(dir)
	to.wantCommitted("ahead", "a/0=313")
	to.wantCommitted("behind", "a/0=1")
}

func TestIncrementalBackupUpdatesOffsets(t *testing.T) {
	r := newFixtureWithRecords(t)
	r.commitOffset("g", "a", 0, 5)
	r.commitOffset("g", "b", 0, 5)
	dir := newBackupDir(t)
	r.mustBackUp(dir)
	r.appendBatches("a", 0, 10)
	r.commitOffset("g", "a", 0, 320)
	r.commitOffset("g", "b", 0, 15)

	_, err := Backup(r.ctx(), r.client, Options{Dir: dir, Topics: []string{"a"}, Incremental: true})
	r.must(err)
	r.cluster.DeleteTopic("a")

	// Check the backed-up committed offsets of topics "a" and "b" twice:
	//
	//  1. After the backup above. It selected only "a", so only the offset in "a" has changed.
	//  2. After the backup of all topics at the end of the loop body. It updates the offset in "b",
	//     and keeps the offset in the deleted topic "a".
	for _, want := range []struct{ a, b int64 }{{320, 5}, {320, 15}} {
		m := mustVerify(t, dir)
		a := m.Topics[0].Partitions[0].Positions
		b := m.Topics[1].Partitions[0].Positions
		if a[0].Offset != want.a || b[0].Offset != want.b {
			t.Errorf("backed-up committed offsets of a and b = %+v, %+v, want %+v", a, b, want)
		}
		_, err = r.backupIncremental(dir)
		r.must(err)
	}
}

// The consumers of "a" may have written the new records of "b".
func TestBackupRefusesOffsetsAheadOfOutput(t *testing.T) {
	r, dir := newFixtureWithRecords(t), newBackupDir(t)
	r.mustBackUp(dir)
	r.appendBatches("b", 0, 1)
	r.commitOffset("g", "a", 0, 5)

	o := Options{Dir: dir, Topics: []string{"a"}, Incremental: true}
	_, err := Backup(r.ctx(), r.client, o)
	wantError(t, err, ErrRefused, "unselected topics: b", "--no-consumers", "is unchanged")

	o.NoConsumers = true
	_, err = Backup(r.ctx(), r.client, o)
	r.must(err)
}
