package backup

import (
	"cmp"
	"slices"
)

// useEarlierOffsets gives the selected topics of view the committed offsets of the restore point before, which may
// be nil. A later offset can be past input whose output the restore drops. It returns the consumer groups whose
// offsets it lowered.
func (u *pointInTimeResolver) useEarlierOffsets(view, before *Manifest) (groups []string) {
	before = cmp.Or(before, &Manifest{})

	for _, t := range view.Topics {
		if !u.isTopicSelected(&t) {
			continue
		}

		for i := range t.Partitions {
			p := &t.Partitions[i]
			earlier := before.partitionByKey(topicPartition{t.ID, p.Partition}).Positions
			groups = append(groups, p.rewindPositions(earlier)...)
		}
	}

	slices.Sort(groups)
	return slices.Compact(groups)
}

// rewindPositions lowers each committed offset to the earlier one, or to the start if there is none. It also brings
// back the offsets that were deleted in between.
func (p *Partition) rewindPositions(earlier []Position) (lowered []string) {
	positions := slices.DeleteFunc(slices.Clone(earlier), func(at Position) bool {
		_, remains := findPosition(p.Positions, at.Group)
		return remains
	})

	for _, later := range p.Positions {
		rewound, _ := earlierPosition(later, earlier, p.Start)
		positions = append(positions, rewound)
		if max(rewound.Offset, p.Start) < later.Offset {
			lowered = append(lowered, later.Group)
		}
	}

	for i := range positions {
		positions[i].Offset = min(max(positions[i].Offset, p.Start), p.End+p.TrailingGap)
	}

	slices.SortFunc(positions, compareGroups)
	p.Positions = positions
	return lowered
}
