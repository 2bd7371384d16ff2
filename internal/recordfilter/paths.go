package recordfilter

import "slices"

// anyName precedes the name that follows "..".
const anyName = ".."

// paths records the names that a filter uses within keys and values, so that a decoder can omit the
// defaults that have no effect, and keep the union branches that the filter names.
type paths struct {
	names map[string]bool
	after map[string][]string
	last  string
	// readsAll is true if the filter can reach fields without naming them.
	readsAll bool
}

// add must be called in the order of the filter's text.
func (p *paths) add(name string) {
	if !slices.Contains(p.after[p.last], name) {
		p.after[p.last] = append(p.after[p.last], name)
	}
	p.names[name], p.last = true, name
}

// MayRead implements schema.Reader.
func (f *Filter) MayRead(field string) bool { return f.paths.readsAll || f.paths.names[field] }

// NamesAfter implements schema.Reader.
func (f *Filter) NamesAfter(name string) []string {
	if anywhere := f.paths.after[anyName]; anywhere != nil {
		return slices.Concat(f.paths.after[name], anywhere)
	}
	return f.paths.after[name]
}
