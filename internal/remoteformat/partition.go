package remoteformat

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strings"
)

// candidate is an object with retained offsets.
type candidate struct {
	Extent
	isListed bool // an index file lists it, so the cluster has verified and committed it
	objectScan
}

// partitionLoader holds the state of Reader.ReadPartition.
type partitionLoader struct {
	*Reader
	Partition
	prefix string
	byName map[ObjectName]*candidate
}

// partitionFiles is the listing of a partition.
type partitionFiles struct {
	// These have the reader's recovery number.
	indexes []IndexName
	objects []ObjectName
	// These are the highest end offsets of the files with another recovery number.
	otherIndexesEnd, otherObjectsEnd int64
}

func (l *partitionLoader) addDamage(file string, start, end int64, problem string) {
	l.Damage = append(l.Damage, &Damage{file, start, end, problem})
}

func (l *partitionLoader) load() error {
	files, err := l.listFiles()
	if err != nil {
		return err
	}

	l.Start = HighestLogStart(files.indexes)
	if err := l.addListedObjects(files.indexes); err != nil {
		return err
	}
	for _, n := range files.objects {
		if n.End > l.Start && l.byName[n] == nil {
			l.byName[n] = &candidate{Extent: Extent{File: l.prefix + n.String(), ObjectName: n}}
		}
	}

	all := slices.SortedFunc(maps.Values(l.byName), func(a, b *candidate) int { return cmp.Compare(a.File, b.File) })
	if err := l.scanUnlisted(all); err != nil {
		return err
	}

	l.chain(l.cutAtSecondHistory(slices.DeleteFunc(slices.Clone(all), l.mayBeOfFormerClone)))
	l.reportOmissions(all, &files)
	return nil
}

func (l *partitionLoader) listFiles() (f partitionFiles, err error) {
	err = l.files.List(l.prefix, func(name string) error {
		name = strings.TrimPrefix(name, l.prefix)
		index, isIndex := ParseIndexName(name)
		object, isObject := ParseObjectName(name)

		switch {
		case isIndex && index.Recovery == l.recovery:
			f.indexes = append(f.indexes, index)
		case isIndex:
			f.otherIndexesEnd = max(f.otherIndexesEnd, index.End)
		case isObject && object.Recovery == l.recovery:
			f.objects = append(f.objects, object)
		case isObject:
			f.otherObjectsEnd = max(f.otherObjectsEnd, object.End)
		}
		return nil
	})
	if err != nil {
		return f, fmt.Errorf("list %s: %w", l.prefix, err)
	}
	return f, nil
}

func (l *partitionLoader) addListedObjects(indexes []IndexName) error {
	slices.SortFunc(indexes, func(a, b IndexName) int { return cmp.Compare(a.Start, b.Start) })
	randomByEnd := map[int64]uint64{}
	for _, name := range indexes {
		// Another leader may have listed the same objects.
		if name.End <= l.Start || name.Start == name.End || randomByEnd[name.End] == name.LastObject {
			continue
		}

		file := l.prefix + name.String()
		data, err := l.files.Get(file)
		if errors.Is(err, fs.ErrNotExist) {
			l.addDamage(file, name.Start, name.End, "the file is missing")
			continue
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", file, err)
		}

		index, err := DecodeIndex(name, data)
		if errors.Is(err, ErrNewerFormat) {
			return fmt.Errorf("%s: %w", file, err)
		}
		if err != nil {
			l.addDamage(file, name.Start, name.End, err.Error())
			continue
		}

		for _, o := range index.Objects {
			n, _ := ParseObjectName(o.Name) // DecodeIndex has checked it
			if randomByEnd[n.End] = n.Random; n.End > l.Start {
				extent := Extent{File: l.prefix + o.Name, ObjectName: n, Sections: o.Sections}
				l.byName[n] = &candidate{Extent: extent, isListed: true}
			}
		}
	}
	return nil
}

// mayBeOfFormerClone reports whether an unlisted object has records from before the operator stopped a
// clone and claimed the bucket.
func (l *partitionLoader) mayBeOfFormerClone(c *candidate) bool {
	return !c.isListed && l.conflictEndMillis > 0 && c.firstAppendMillis <= l.conflictEndMillis
}

// chain selects consecutive objects from the candidates, which are sorted by their first offset.
func (l *partitionLoader) chain(candidates []*candidate) {
	var covering []*candidate // the candidates that have the offset l.End
	listedEnd := int64(0)
	for _, c := range candidates {
		if c.isListed {
			listedEnd = max(listedEnd, c.End)
		}
	}

	for l.End = l.Start; ; {
		for len(candidates) > 0 && candidates[0].Start <= l.End {
			covering, candidates = append(covering, candidates[0]), candidates[1:]
		}

		covering = slices.DeleteFunc(covering, func(c *candidate) bool { return c.End <= l.End })
		switch {
		case len(covering) > 0:
			l.extend(slices.MaxFunc(covering, compareUsefulness), listedEnd)
		case len(candidates) > 0:
			l.addDamage(l.prefix, l.End, candidates[0].Start, "neither an index file nor an object has the records")
			l.End = candidates[0].Start
		default:
			l.End = l.Start
			if n := len(l.Extents); n > 0 {
				l.End = l.Extents[n-1].End
			}
			return
		}
	}
}

// compareUsefulness prefers a listed object, and then an intact one.
func compareUsefulness(a, b *candidate) int {
	rank := func(c *candidate) int64 {
		switch {
		case c.isListed:
			return math.MaxInt64
		case c.problem == "":
			return c.End
		}
		return 0
	}
	return cmp.Compare(rank(a), rank(b))
}

// extend continues the partition with c. An unlisted object can do that, because every object holds only
// committed records below the last stable offset.
func (l *partitionLoader) extend(c *candidate, listedEnd int64) {
	c.From, l.End = l.End, c.End
	switch {
	case c.isListed:
	case l.hasConflict:
		l.addDamage(c.File, c.From, c.End,
			"no index file lists the object, and it may be from a clone of the cluster that has used the bucket")
		return
	case c.problem != "":
		l.addDamage(c.File, c.From, c.End, c.problem)
	case c.From < listedEnd:
		l.addDamage(l.prefix+IndexDirectory, c.From, c.End, "no intact index file lists the object "+c.File)
	}
	l.Extents = append(l.Extents, c.Extent)
}

func (l *partitionLoader) reportOmissions(all []*candidate, f *partitionFiles) {
	if slices.ContainsFunc(all, func(c *candidate) bool { return c.End > l.End && l.mayBeOfFormerClone(c) }) {
		l.Notes = append(l.Notes, "objects from before the last mrctl remote claim are left out, because the "+
			"cluster has not committed them, and they may be from a clone")
	}

	switch {
	case len(f.indexes) == 0 && f.otherIndexesEnd > 0:
		l.addDamage(l.prefix+IndexDirectory, 0, f.otherIndexesEnd,
			"the index files and the list of topics are from different sides of a disaster recovery")
	case f.otherObjectsEnd > l.End:
		l.Notes = append(l.Notes, "objects from before a disaster recovery are left out, because the recovery "+
			"may have discarded their records")
	}
}
