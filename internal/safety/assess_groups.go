package safety

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

func (a *assessment) assessGroups(o *Observation) {
	if !o.HasGroups {
		a.addUnknown(o, "the committed offsets")
		return
	}

	hasUnread := false
	for _, g := range o.Groups {
		if g.HasSourceMembers {
			a.risks = append(a.risks, Risk{
				Severity: Note,
				What:     fmt.Sprintf("consumer group %s still has members at the source", usertext.Word(g.Name)),
				Why:      "they will not receive the records that are produced here",
				Try:      "keep the copier running until you have moved the consumer group",
			})
		}

		var found Risks
		for _, offset := range g.Offsets {
			if offset.Partition >= len(o.Partitions) || !o.Partitions[offset.Partition].HasSourceEnd {
				continue // reported for the partition
			}
			if a.topic.GetPromoted() && offset.Partition >= len(a.topic.GetCut()) {
				continue // the partition was never mirrored
			}

			end := o.Partitions[offset.Partition].SourceEnd
			hasUnread = hasUnread || max(offset.Source, offset.Local) < end
			if r, ok := a.riskOfOffset(&g, offset, end); ok && (len(found) == 0 || r.Severity > found[0].Severity) {
				found = Risks{r}
			}
		}
		a.risks = append(a.risks, found...)
	}

}

func (a *assessment) riskOfOffset(g *Group, o Offset, sourceEnd int64) (_ Risk, ok bool) {
	format := func(offset int64) string {
		if offset == NoOffset {
			return "no offset"
		}
		return fmt.Sprint("offset ", offset)
	}

	r := Risk{
		What: fmt.Sprintf("consumer group %s has other offsets here than at the source", usertext.Word(g.Name)),
		Why: fmt.Sprintf("in partition %d of topic %s, the group has %s here and %s at the source",
			o.Partition, a.name, format(o.Local), format(o.Source)),
	}

	switch {
	case o.Source == NoOffset && (g.HasMembers || a.topic.GetPromoted()):
		return r, false // the group exists only here
	case g.NeedsCopy(o, sourceEnd):
		// The offsets of a running consumer group never stay equal, and it is not moving yet.
		r.Severity = Adjustable
		return r, !g.HasSourceMembers
	case g.IsPromoted && o.Origin == Moved && o.Local < min(o.Source, sourceEnd):
		r.Severity, r.Try = Blocker, AdvanceOrExclude.For(g.Name)
	case o.Source == NoOffset && o.Origin == Earlier,
		o.Origin == Moved && o.Source != NoOffset && o.Local > max(o.Source, sourceEnd) && !g.IsPromoted,
		o.Origin == Moved && o.Local < min(o.Source, sourceEnd),
		o.Origin == Moved && o.Source != NoOffset && o.Local > o.Source && g.HasSourceMembers && !g.IsPromoted:
		r.Severity, r.Try = Blocker, ReplaceOffsets.For(g.Name)
	case o.Source == NoOffset && o.Origin == UnknownOrigin,
		o.Source != NoOffset && o.Origin == Moved && o.Local > o.Source:
		r.Why += ", which is expected if it has consumed here"
	case o.Source > sourceEnd && o.Origin != Moved:
		r.Why += ", which is beyond the end of the log, so a consumer would have been reset there"
	default:
		return r, false
	}
	return r, true
}
