package clusters

import (
	"maps"
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Patterns is a list of regular expressions, which must match a whole name.
type Patterns []*regexp.Regexp

// CompilePatterns compiles regular expressions.
func CompilePatterns(texts []string) (all Patterns, err error) {
	for _, text := range texts {
		re, err := regexp.Compile(text)
		if err != nil {
			return nil, err
		}

		re.Longest()
		all = append(all, re)
	}
	return all, nil
}

// Match reports whether any pattern matches the whole name.
func (all Patterns) Match(name string) bool {
	return slices.ContainsFunc(all, func(re *regexp.Regexp) bool {
		at := re.FindStringIndex(name)
		return at != nil && at[0] == 0 && at[1] == len(name)
	})
}

func (all Patterns) texts() (texts []string) {
	for _, re := range all {
		texts = append(texts, re.String())
	}
	return texts
}

// Filter selects topics or consumer groups by name. The zero value selects all.
type Filter struct{ Include, Exclude Patterns }

// Matches reports whether f selects name.
func (f Filter) Matches(name string) bool { return f.Includes(name) && !f.Exclude.Match(name) }

// Includes is like Matches, but ignores f.Exclude.
func (f Filter) Includes(name string) bool { return len(f.Include) == 0 || f.Include.Match(name) }

// SelectsNewTopic reports whether f selects a source topic that is not mirrored yet. An operational
// topic is selected only by its exact name.
func (f Filter) SelectsNewTopic(meta *source.Metadata, name string) bool {
	isExactName := func(text string) bool { return text == name || text == regexp.QuoteMeta(name) }
	return f.Matches(name) && (!meta.IsOperational(name) || slices.ContainsFunc(f.Include.texts(), isExactName))
}

// TopicsToCopy returns the sorted names of the source topics whose records a copier with the filter f
// may copy. That includes promoted topics only if they may follow the source again.
func (f Filter) TopicsToCopy(
	meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse, withPromoted bool,
) (names []string) {
	mirrored := map[string]*multiraftv1.MirroredTopic{}
	for _, t := range mirrors.GetTopics() {
		mirrored[t.GetName()] = t
	}

	for _, name := range slices.Sorted(maps.Keys(meta.Topics)) {
		t := mirrored[name]
		isFinished := t.GetPromoted() && t.GetSource().GetClusterId() == meta.ClusterID && !withPromoted
		if f.Selects(meta, name, t != nil) && !isFinished {
			names = append(names, name)
		}
	}
	return names
}

// Selects reports whether f selects a topic of the source.
func (f Filter) Selects(meta *source.Metadata, name string, isMirrored bool) bool {
	return f.Matches(name) && (isMirrored || f.SelectsNewTopic(meta, name))
}

// ToStored returns nil if f is too large to be stored with a topic.
func (f Filter) ToStored() *multiraftv1.NameFilter {
	stored := &multiraftv1.NameFilter{Include: f.Include.texts(), Exclude: f.Exclude.texts()}
	if proto.Size(stored) > metadata.NameFilterBytesMax {
		return nil
	}
	return stored
}
