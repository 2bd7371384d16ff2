package tiering

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const (
	// catalogStampObject has the CatalogStamp. The metadata leader writes it after the catalog.
	catalogStampObject = "catalog-stamp"
	catalogStampFormat = "%016x %016x %016x %016x\n"
	catalogStampBytes  = 4 * (tokenBytes + 1)
)

// CatalogStamp identifies the state of the metadata that the catalog describes. No field decreases
// between two disaster recoveries.
type CatalogStamp struct {
	Recovery uint64
	Index    raftcore.Index // in the log of the metadata group
	// An outdated copy can reach the same Index with entries of its own, such as those of elections.
	NextTopicID, AccessRevision uint64
}

// StampOf returns the stamp of metadata that includes the entry with the given index.
func (s *Storage) StampOf(meta *metadata.State, index raftcore.Index) CatalogStamp {
	return CatalogStamp{s.Recovery, index, meta.Allocators().Topic, meta.Access().Revision()}
}

// Includes reports whether a is at least as recent as b in every respect.
func (a CatalogStamp) Includes(b CatalogStamp) bool {
	return a.Recovery > b.Recovery || a.Recovery == b.Recovery && a.Index >= b.Index &&
		a.NextTopicID >= b.NextTopicID && a.AccessRevision >= b.AccessRevision
}

// ReadCatalogStamp returns the zero stamp if the bucket has no intact one.
func (s *Storage) ReadCatalogStamp() (stamp CatalogStamp, err error) {
	text, err := s.Bucket.GetRange(catalogStampObject, 0, catalogStampBytes)
	if err != nil && !IsLost(err) {
		return stamp, fmt.Errorf("read from %s: %w", s.Location, err)
	}

	_, err = fmt.Sscanf(string(text), catalogStampFormat,
		&stamp.Recovery, &stamp.Index, &stamp.NextTopicID, &stamp.AccessRevision)
	if err != nil {
		return CatalogStamp{}, nil
	}
	return stamp, nil
}

// WriteCatalogStamp replaces the bucket's stamp.
func (s *Storage) WriteCatalogStamp(stamp CatalogStamp) error {
	text := fmt.Appendf(nil, catalogStampFormat,
		stamp.Recovery, uint64(stamp.Index), stamp.NextTopicID, stamp.AccessRevision)
	if err := s.Bucket.Put(catalogStampObject, text); err != nil {
		return fmt.Errorf("write to %s: %w", s.Location, err)
	}
	return nil
}
