package mirror

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// shareGroupNotesBytesMax bounds the memory for the commands that reviewShareGroups returns.
const shareGroupNotesBytesMax = 16 << 20

// reviewShareGroups returns a note for each share group that reads a selected topic, with the
// commands that continue from its start offsets. A mirror cannot copy more delivery state, because
// Kafka does not expose the acknowledgements above a start offset.
func reviewShareGroups(
	ctx context.Context, s *source.Cluster, listed []kadm.ListedGroup, selectsTopic func(string) bool,
) (f Findings) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	bytes := 0
	for _, g := range listed {
		if !source.IsShareGroup(g) {
			continue
		}

		subject := "share group " + g.Group
		starts, err := s.FetchShareStartOffsets(ctx, g)
		starts = slices.DeleteFunc(starts, func(o source.CommittedOffset) bool { return !selectsTopic(o.Topic) })
		for _, o := range starts {
			bytes += source.CommittedOffsetBytes + len(g.Group) + len(o.Topic)
		}
		if bytes > shareGroupNotesBytesMax {
			err = fmt.Errorf("the offsets of all share groups exceed %d MiB", shareGroupNotesBytesMax>>20)
		}

		if err != nil {
			f.addProblem(subject, "the group is not copied, and its start offsets are unknown: "+err.Error(),
				"run mrctl mirror check with --group for this group, as a user who may Describe it")
		} else if len(starts) > 0 {
			f.addNote(subject, describeShareGroupMove(g, starts), formatQueueCommands(g.Group, starts))
		}
	}
	return f
}

func describeShareGroupMove(g kadm.ListedGroup, starts []source.CommittedOffset) string {
	text := "the delivery state and settings are not copied; after the following commands, every record at or " +
		"above a start offset is delivered, even if it was finished at the source"
	if starts[0].Topic != starts[len(starts)-1].Topic {
		text += "; every worker then receives all these topics, so omit any that only a stray consumer has used"
	}
	if g.State != "Empty" {
		text += "; the group still has members, so stop them and run mrctl mirror check for the final offsets"
	}
	return text
}

// formatQueueCommands returns one shell command line. mrctl queue create starts at the beginning of
// the log, so only positive offsets need a reset. Kafka reports -1 for an unused partition.
func formatQueueCommands(group string, starts []source.CommittedOffset) string {
	name := usertext.Word(group)
	if strings.HasPrefix(group, "-") {
		name = "-- " + name
	}

	var topics, resets strings.Builder
	for i, o := range starts {
		if i == 0 || starts[i-1].Topic != o.Topic {
			fmt.Fprintf(&topics, " --topic %s", usertext.Word(o.Topic))
		}
		if o.Offset > 0 {
			fmt.Fprintf(&resets, " && mrctl queue reset --topic %s --partition %d --to %d %s",
				usertext.Word(o.Topic), o.Partition, o.Offset, name)
		}
	}
	return fmt.Sprintf("mrctl queue create%s %s%s", &topics, name, &resets)
}

// shareGroupNotes runs after the promotion, so that it does not delay the producers.
func (p *promoter) shareGroupNotes(ctx context.Context, found *assessment) safety.Risks {
	listed, err := p.Source.ListGroups(ctx, p.cfg.Groups.Matches)
	if err != nil {
		return safety.Risks{{What: "cannot check for share groups, which are not copied", Why: err.Error()}}
	}

	isSelected := map[string]bool{}
	for _, t := range found.topics {
		isSelected[t.GetName()] = true
	}

	return asNotes(reviewShareGroups(ctx, p.Source, listed, func(topic string) bool { return isSelected[topic] }))
}

func asNotes(review Findings) (notes safety.Risks) {
	for _, f := range slices.Concat(review.Problems, review.Notes) {
		notes = append(notes, safety.Risk{Severity: safety.Note, What: f.Subject, Why: f.Message, Try: f.Fix})
	}
	return notes
}

// noteQueues adds a note for each queue that reads a selected topic.
func (r *rollback) noteQueues(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	isSelected := map[uint64]bool{}
	for _, t := range r.topics {
		isSelected[t.GetTopicId()] = true
	}

	queues, err := r.Local.Queues().List(ctx)
	for _, q := range queues {
		if slices.ContainsFunc(q.GetTopics(), func(t *multiraftv1.QueueTopic) bool {
			return isSelected[t.GetTopicId()]
		}) {
			r.result.addNote("queue "+q.GetGroup(),
				"the delivery state stays here, so the source's share group repeats the jobs that were finished here",
				"finish all jobs here. After the last mrctl mirror back, and before the source's producers start, "+
					"reset the share group there with kafka-share-groups.sh --reset-offsets --to-latest --execute")
		}
	}
	return err
}
