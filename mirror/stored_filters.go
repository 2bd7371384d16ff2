package mirror

import (
	"regexp"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// exactNames returns patterns for the names of the reported topics.
func exactNames(topics []*multiraftv1.MirrorTopicReport) (all clusters.Patterns) {
	for _, t := range topics {
		all = append(all, regexp.MustCompile(regexp.QuoteMeta(t.GetName())))
	}
	return all
}

// storedFilters compiles the filters that are stored with topics. Most topics have the same ones.
type storedFilters map[string]*clusters.Filter

// compile returns nil if the filter is absent or invalid, which both leave the selection unknown.
func (cache storedFilters) compile(stored *multiraftv1.NameFilter) *clusters.Filter {
	if stored == nil {
		return nil
	}

	key := stored.String()
	if _, ok := cache[key]; !ok {
		include, includeErr := clusters.CompilePatterns(stored.GetInclude())
		exclude, excludeErr := clusters.CompilePatterns(stored.GetExclude())
		cache[key] = nil
		if includeErr == nil && excludeErr == nil {
			cache[key] = &clusters.Filter{Include: include, Exclude: exclude}
		}
	}
	return cache[key]
}
