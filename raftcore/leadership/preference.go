package leadership

import (
	"errors"
	"slices"
	"strings"
)

// Preference lists the racks in which a topic's leaders should be. The zero value prefers none.
type Preference struct {
	Racks []string
	// IsOrdered is true if an earlier rack is better than a later one.
	IsOrdered bool
}

const (
	noPreference        = "none"
	racksKeyword        = "racks"
	orderedRacksKeyword = "ordered_racks"
)

// ParsePreference parses "none", "racks:A,B" or "ordered_racks:A,B". It ignores the case of the
// keyword, spaces around each part, and repeated racks.
//
// The metadata state machine places replicas by the result, so a new syntax needs a new cluster version.
func ParsePreference(text string) (Preference, error) {
	keyword, list, hasList := strings.Cut(text, ":")
	keyword = strings.ToLower(strings.TrimSpace(keyword))
	if keyword == noPreference && !hasList {
		return Preference{}, nil
	}
	if !hasList || keyword != racksKeyword && keyword != orderedRacksKeyword {
		return Preference{}, errors.New("the value must be none, racks:A,B or ordered_racks:A,B")
	}

	p := Preference{IsOrdered: keyword == orderedRacksKeyword}
	for rack := range strings.SplitSeq(list, ",") {
		rack = strings.TrimSpace(rack)
		if rack == "" {
			return Preference{}, errors.New("a rack name is empty")
		}
		if !slices.Contains(p.Racks, rack) {
			p.Racks = append(p.Racks, rack)
		}
	}
	return p, nil
}

// String returns p in the syntax of ParsePreference.
func (p Preference) String() string {
	switch {
	case len(p.Racks) == 0:
		return noPreference
	case p.IsOrdered:
		return orderedRacksKeyword + ":" + strings.Join(p.Racks, ",")
	}
	return racksKeyword + ":" + strings.Join(p.Racks, ",")
}

// Rank returns 0 for the best racks, and higher numbers for worse ones.
func (p Preference) Rank(rack string) int {
	switch i := slices.Index(p.Racks, rack); {
	case i < 0:
		return len(p.Racks)
	case p.IsOrdered:
		return i
	}
	return 0
}
