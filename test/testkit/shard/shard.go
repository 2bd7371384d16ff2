package shard

import (
	"cmp"
	"flag"
	"fmt"
)

// Shard is one of Count parts of a suite. Number starts at 1. The zero value is the whole suite.
type Shard struct{ Number, Count int }

// AddFlags defines -shard and -shards.
func (s *Shard) AddFlags(flags *flag.FlagSet) {
	flags.IntVar(&s.Number, "shard", 1, "number of the shard to run, from 1 of the suite")
	flags.IntVar(&s.Count, "shards", 1, "number of parts of the suite")
}

// Select returns the items of shard s. Neighbors go to different shards, because they tend to take
// similar times. An empty shard is an error, because it would pass without testing anything.
func Select[T any](s Shard, all []T) (selected []T, err error) {
	s = cmp.Or(s, Shard{1, 1})
	if s.Number < 1 || s.Number > min(s.Count, len(all)) {
		return nil, fmt.Errorf("there is no shard %d of %d in a suite of %d tests", s.Number, s.Count, len(all))
	}

	for i := s.Number - 1; i < len(all); i += s.Count {
		selected = append(selected, all[i])
	}
	return selected, nil
}
