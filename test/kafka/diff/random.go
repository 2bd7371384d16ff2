package main

import "github.com/twmb/franz-go/pkg/kmsg"

// unusualValuePercent is the probability, in percent, that a field of a random request gets an
// unusual value. It is low, because a request has many fields, and the error for one invalid field
// often hides how the broker treats the other fields.
const unusualValuePercent = 15

// pick returns one of the options.
func pick[T any](s *script, options ...T) T { return options[s.rand.IntN(len(options))] }

// chance returns true with a probability of percent/100. It always returns false if
// s.usualValuesOnly is set, so that the request gets no unusual values.
func chance(s *script, percent int) bool { return s.rand.IntN(100) < percent && !s.usualValuesOnly }

// pickUsualOrUnusual returns usual, or sometimes one of the unusual values.
func pickUsualOrUnusual[T any](s *script, usual T, unusual ...T) T {
	if chance(s, unusualValuePercent) {
		return pick(s, unusual...)
	}
	return usual
}

// randomList returns up to three items. The list is sometimes empty, but never nil.
func randomList[T any](s *script, item func() T) []T {
	count := pick(s, 1, 1, 2, 3)
	if chance(s, 3) {
		count = 0
	}

	items := []T{}
	for range count {
		items = append(items, item())
	}
	return items
}

// randomDistinctList returns a random list whose items usually have distinct keys. Occasionally it
// keeps a duplicate, and then marks the next request with the note "duplicate" for the report.
func randomDistinctList[T any, K comparable](s *script, item func() T, key func(T) K) []T {
	allowDuplicates := chance(s, unusualValuePercent)
	seen := map[K]bool{}
	items := []T{}
	for _, candidate := range randomList(s, item) {
		if seen[key(candidate)] {
			if !allowDuplicates {
				continue
			}
			s.annotateNextRequest("duplicate")
		}
		seen[key(candidate)] = true
		items = append(items, candidate)
	}
	return items
}

// randomNames returns up to three results of the name function. The list only rarely contains
// duplicates.
func randomNames(s *script, name func() string) []string {
	return randomDistinctList(s, name, func(name string) string { return name })
}

// pickVersion returns a version of the given request type that multiraftd supports. Half of the
// time it returns the latest version, and otherwise a random one.
func pickVersion(s *script, key kmsg.Key) int16 {
	offered := s.offeredVersions[key]
	return pick(s, offered.Max, offered.Min+int16(s.rand.IntN(int(offered.Max-offered.Min)+1)))
}

// latestVersion returns the latest version of a request type that multiraftd supports.
func latestVersion(s *script, key kmsg.Key) int16 { return s.offeredVersions[key].Max }
