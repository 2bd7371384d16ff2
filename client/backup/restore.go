package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// minInsync is how many replicas must have a record before it is acknowledged, in Kafka's words.
const minInsync = "min.insync.replicas"

// RestoreOptions configures [Restore].
type RestoreOptions struct {
	// Dir is the backup directory.
	Dir string
	// Place is the backup location. If it is nil, Dir is used.
	Place Place
	// Until limits the restore to records that the cluster stored before this time. The zero value
	// restores the latest backup in full.
	Until time.Time
	// Topics lists the topics to restore. The default is all topics in the backup.
	Topics []string
	// As restores the topic under a different name. Exactly one topic must be selected.
	As string
	// Replicas overrides the replication factor. By default each topic keeps its original one.
	Replicas uint32
	// NoSettings omits the Kafka topic configs, for a cluster that rejects them.
	NoSettings bool
	// Renumber shifts offsets so that every partition starts at 0, for a cluster that does not
	// support other start offsets.
	Renumber bool
	// NoConsumers skips restoring the committed offsets of consumer groups.
	NoConsumers bool
	// Users selects how users, ACLs and quotas are restored.
	Users UserPolicy
	// Note, if not nil, is called with warnings and status messages to show to the user.
	Note func(string)
	// Timeout limits each request to the cluster. The restore also fails with [ErrStalled] if it
	// makes no progress for twice this long. 0 means no timeout.
	Timeout time.Duration
	// Progress, if not nil, is updated while the restore runs.
	Progress *Progress
}

// Restored is the result of restoring one topic.
type Restored struct {
	// Topic is the topic's entry in the manifest.
	Topic *Topic
	// As is the topic's name in the target cluster.
	As string
	// ID is the topic's ID in the target cluster. It is 0 if the restore was interrupted while
	// creating the topic, in which case the topic may or may not exist.
	ID uint64
	// Records is the number of records that this call appended.
	Records int64
	// WereThere is the number of matching records that an earlier restore had already appended.
	WereThere int64
	// Renumbered lists the partitions whose offsets were shifted.
	Renumbered []Renumbered
	// Groups lists the consumer groups with committed offsets in the topic, sorted by name.
	Groups []RestoredGroup
}

// Renumbered describes a partition whose offsets were shifted by RestoreOptions.Renumber.
type Renumbered struct {
	Partition uint32
	By        int64 // the amount subtracted from every offset
}

// Restore verifies a backup, creates its topics and appends their records. It then restores
// committed offsets, users and ACLs. Restore creates nothing until it has verified the selected
// topics and checked that their names are available.
//
// To resume an interrupted restore, call Restore again with the same options. Repeating a completed
// restore appends nothing. On failure, the result lists the topics created so far.
//
// The error can match [ErrDamaged], [ErrOffsets], [ErrForeign], [ErrStalled], or a [client.Reason]
// such as [client.TopicExists].
func Restore(ctx context.Context, c *client.Client, o RestoreOptions) ([]Restored, error) {
	a, err := openArchive(ctx, placeOf(o.Dir, o.Place), o.Progress)
	if err != nil {
		return nil, err
	}
	r := &restore{archive: a, client: c, options: o}
	if r.options.Note == nil {
		r.options.Note = func(string) {}
	}
	if err := r.goBack(ctx); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return r.run(ctx)
}

// goBack has the manifest say what is to be restored.
func (r *restore) goBack(ctx context.Context) error {
	if r.options.Until.IsZero() {
		r.manifest = r.manifest.Latest()
		return nil
	}
	view, notes, err := r.until(ctx, r.options.Until)
	for _, n := range notes {
		r.options.Note(n)
	}
	if err == nil {
		r.manifest = view
	}
	return err
}

// restore is one call of Restore.
type restore struct {
	*archive
	client  *client.Client
	options RestoreOptions
}

func (r *restore) run(ctx context.Context) ([]Restored, error) {
	topics, err := r.manifest.choose(r.options.Topics)
	if err != nil {
		return nil, err
	}
	if err := r.mayRestore(topics); err != nil {
		return nil, err
	}
	if err := r.keepsOffsets(ctx, topics); err != nil {
		return nil, err
	}
	found, err := r.survey(ctx, topics)
	if err != nil {
		return nil, err
	}
	if len(found.problems) > 0 {
		return nil, fmt.Errorf("restore: nothing was restored: %w", errors.Join(found.problems...))
	}
	ctx, stop := r.progress.watch(ctx, r.options.Timeout)
	defer stop()
	restored, err := r.create(ctx, topics)
	if err != nil {
		return restored, causeOf(ctx, err)
	}
	if err := r.fill(ctx, restored, found.largest); err != nil {
		return restored, causeOf(ctx, err)
	}
	if err := r.resume(ctx, restored); err != nil {
		return restored, causeOf(ctx, err)
	}
	return restored, causeOf(ctx, r.admit(ctx))
}

// mayRestore says what is in the way before anything is read.
func (r *restore) mayRestore(topics []*Topic) error {
	if as := r.options.As; as != "" {
		switch {
		case len(topics) != 1:
			return fmt.Errorf("restore: restoring under a new name requires exactly one topic, but %d are selected; choose one of %s", len(topics), some(r.manifest.names()))
		case !validName(as):
			return fmt.Errorf("restore: %q is not a valid topic name; use 1 to 249 characters from a-z A-Z 0-9 . _ -", as)
		}
	}
	return nil
}

// keepsOffsets refuses what nodes of the first release would do: let all partitions begin at 0, and say nothing. They say no version of
// the cluster either. Others say for themselves whether they can.
func (r *restore) keepsOffsets(ctx context.Context, topics []*Topic) error {
	if !slices.ContainsFunc(topics, func(t *Topic) bool { return r.firstOffsets(t) != nil }) {
		return nil
	}
	version, err := r.clusterVersion(ctx)
	if err == nil && version == 0 {
		err = r.offsetsLost(topics)
	}
	return err
}

// offsetsLost says of which partitions the offsets can't be kept.
func (r *restore) offsetsLost(topics []*Topic) error {
	var late []string
	for _, t := range topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Start > 0 {
				late = append(late, fmt.Sprintf("%s/%d begins at offset %d", t.Name, p.Partition, p.Start))
			}
		}
	}
	return fmt.Errorf("restore: %w: some partitions in the backup start above offset 0 (%s), which requires cluster version %d or later. Finish the upgrade with mrctl cluster finalize, or use --renumber to renumber the records from offset 0",
		ErrOffsets, some(late), consumersSince)
}

// shift is by how much the offsets of a partition get smaller.
func (r *restore) shift(p *Partition) int64 {
	if r.options.Renumber {
		return p.Start
	}
	return 0
}

// firstOffsets are those that t gets; nil = 0 for all.
func (r *restore) firstOffsets(t *Topic) (all []int64) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		all = append(all, p.Start-r.shift(p))
	}
	if slices.Max(all) == 0 {
		return nil
	}
	return all
}

func (r *restore) nameOf(t *Topic) string {
	if r.options.As != "" {
		return r.options.As
	}
	return t.Name
}

// requestID is the same whenever this topic of this backup is restored under this name.
func (r *restore) requestID(t *Topic) (id [client.RequestIDBytes]byte) {
	text := fmt.Appendf(nil, "multiraftd restore\x00%s\x00%s\x00", r.manifest.ID, r.nameOf(t))
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(text, t.ID))
	copy(id[:], sum[:])
	return id
}

// create creates the topics, or finds those that an earlier restore of this backup has created: first those whose names
// are taken, and then those that do not begin at 0, so that what is refused ends it before there is anything new.
func (r *restore) create(ctx context.Context, topics []*Topic) ([]Restored, error) {
	ask, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()
	existing, err := r.client.ListTopics(ask)
	if err != nil {
		return nil, err
	}
	taken := map[string]bool{}
	for _, t := range existing {
		taken[t.GetName()] = true
	}
	order := slices.Clone(topics)
	rank := func(t *Topic) int { return 2*btoi(taken[r.nameOf(t)]) + btoi(r.firstOffsets(t) != nil) }
	slices.SortStableFunc(order, func(a, b *Topic) int { return rank(b) - rank(a) })
	r.progress.begin("creating topics", 0, 0)
	var restored []Restored
	var refused []error
	for _, t := range order {
		if len(refused) > 0 && !taken[r.nameOf(t)] {
			break
		}
		id, err := r.createOne(ctx, t)
		if err != nil {
			refused = append(refused, err)
			if !unanswered(err) || taken[r.nameOf(t)] { // what was there may be another's
				continue
			}
		}
		restored = append(restored, Restored{Topic: t, As: r.nameOf(t), ID: id})
	}
	return restored, errors.Join(refused...)
}

func (r *restore) createOne(ctx context.Context, t *Topic) (uint64, error) {
	ask, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()
	replicas := t.Replicas
	if r.options.Replicas > 0 {
		replicas = r.options.Replicas
	}
	if t.RetentionMillis > math.MaxInt64/int64(time.Millisecond) {
		return 0, fmt.Errorf("restore: topic %s: a retention of %d ms exceeds the maximum that the client supports", t.Name, t.RetentionMillis)
	}
	topic := client.NewTopic{Name: r.nameOf(t), Partitions: uint32(len(t.Partitions)), Replicas: replicas, Settings: r.settings(t, replicas),
		Retention:    client.Retention{Age: time.Duration(t.RetentionMillis) * time.Millisecond, Bytes: t.RetentionBytes},
		FirstOffsets: r.firstOffsets(t)}
	// Whether its partitions have leaders already shows when they are appended to.
	id, _, err := r.client.CreateTopicOf(ask, r.requestID(t), topic)
	if err == nil && len(topic.Settings) > 0 {
		err = r.hasSettings(ask, topic.Name)
	}
	r.progress.moves.Add(1)
	switch {
	case errors.Is(err, client.ErrFirstOffsets):
		return 0, fmt.Errorf("restore: %w: %w; delete the topic and restore again. To resume an earlier restore instead, run it again, with --renumber only if all partitions of the existing topic start at offset 0", ErrOffsets, err)
	case len(topic.Settings) > 0 && (errors.Is(err, client.InvalidArgument) || errors.Is(err, client.UpgradeIncomplete)):
		return 0, fmt.Errorf("restore: %w; use --no-settings to restore without the topic configs", err)
	case len(topic.FirstOffsets) > 0 && errors.Is(err, client.UpgradeIncomplete):
		return 0, fmt.Errorf("%w: %w", r.offsetsLost([]*Topic{t}), err)
	case errors.Is(err, client.TopicExists):
		return 0, fmt.Errorf("restore: %w; delete the existing topic, or restore under another name with --topic %s --as NAME", err, t.Name)
	case errors.Is(err, client.NotEnoughNodes):
		return 0, fmt.Errorf("restore: %w; use --replicas N to restore with a lower replication factor", err)
	case err != nil:
		return 0, fmt.Errorf("restore: %w", err)
	}
	return id, nil
}

// settings are those that t gets. With fewer replicas than it had, more of them may have been asked for than a majority; that all
// appends wait for a majority holds without it.
func (r *restore) settings(t *Topic, replicas uint32) map[string]string {
	if r.options.NoSettings {
		return nil
	}
	set := maps.Clone(t.Settings)
	if n, err := strconv.ParseUint(set[minInsync], 10, 32); err == nil && replicas < t.Replicas && n > uint64(replicas/2+1) {
		delete(set, minInsync)
	}
	return set
}

// hasSettings refuses a topic without any: nodes of the first release pass over them, and say nothing.
func (r *restore) hasSettings(ctx context.Context, name string) error {
	desc, err := r.client.Describe(ctx, name, false)
	if err == nil && len(desc.GetSettings()) == 0 {
		err = fmt.Errorf("topic %s was created without its topic configs, because a node runs a build that does not support them: %w", name, client.UpgradeIncomplete)
	}
	return err
}

// unanswered says that a call may have had its effect though it failed.
func unanswered(err error) bool {
	return slices.ContainsFunc([]error{context.Canceled, context.DeadlineExceeded, client.OutcomeUnknown, client.ErrUnreachable},
		func(e error) bool { return errors.Is(err, e) })
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
