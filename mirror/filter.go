package mirror

import (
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

// exactNames returns patterns for the names of the reported topics.
func exactNames(topics []*multiraftv1.MirrorTopicReport) (all Patterns) {
	for _, t := range topics {
		all = append(all, regexp.MustCompile(regexp.QuoteMeta(t.GetName())))
	}
	return all
}

func (all Patterns) match(name string) bool {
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
func (f Filter) Matches(name string) bool { return f.includes(name) && !f.Exclude.match(name) }

func (f Filter) includes(name string) bool { return len(f.Include) == 0 || f.Include.match(name) }

// selectsNewTopic reports whether f selects a source topic that is not mirrored yet. An operational
// topic is selected only by its exact name.
func (f Filter) selectsNewTopic(meta *source.Metadata, name string) bool {
	isExactName := func(text string) bool { return text == name || text == regexp.QuoteMeta(name) }
	return f.Matches(name) && (!meta.IsOperational(name) || slices.ContainsFunc(f.Include.texts(), isExactName))
}

// toStored returns nil if f is too large to be stored with a topic.
func (f Filter) toStored() *multiraftv1.NameFilter {
	stored := &multiraftv1.NameFilter{Include: f.Include.texts(), Exclude: f.Exclude.texts()}
	if proto.Size(stored) > metadata.NameFilterBytesMax {
		return nil
	}
	return stored
}

// storedFilters compiles the filters that are stored with topics. Most topics have the same ones.
type storedFilters map[string]*Filter

// compile returns nil if the filter is absent or invalid, which both leave the selection unknown.
func (cache storedFilters) compile(stored *multiraftv1.NameFilter) *Filter {
	if stored == nil {
		return nil
	}

	key := stored.String()
	if _, ok := cache[key]; !ok {
		include, includeErr := CompilePatterns(stored.GetInclude())
		exclude, excludeErr := CompilePatterns(stored.GetExclude())
		cache[key] = nil
		if includeErr == nil && excludeErr == nil {
			cache[key] = &Filter{include, exclude}
		}
	}
	return cache[key]
}
