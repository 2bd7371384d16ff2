package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/proto/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// FormatVersion is the format of a new store, and of all up to Version2. From Version3 on a store's format is the version of
// the build that can read it; one of a later version than this build knows is refused.
const FormatVersion uint32 = 1

// formatMagic starts the format record: it tells our stores from others.
const formatMagic = "multiraftd"

// Node is what a store knows about the node that it belongs to.
type Node struct {
	Format    uint32 // 0 means FormatVersion when written
	Cluster   string // UUID; empty before the node belongs to a cluster
	StoreID   string // UUID of this store: a wiped disk has another one
	NodeID    raftcore.NodeID
	Start     uint64 // how often the node has started
	State     raftv1.StoreState
	Bootstrap string // the set with which it was founded, as typed; empty without one
	// Contacts are the nodes that were members when this one joined, with their peer addresses, as a bootstrap
	// set is typed: whom it speaks to until it has the metadata. Empty on a founder.
	Contacts string
	// BootID was drawn at the latest start, and EarlierBootIDs at those before it; see lineage.
	BootID         []byte
	EarlierBootIDs [][]byte
	Known          Known
	// Recovery is the number of the latest recovery of the cluster from a minority of its disks that the store has been through; 0 = none.
	Recovery uint64
}

// Known says since when a node has been running builds that know a version of the cluster, and no others.
type Known struct {
	Version raftcore.Version
	Since   int64 // seconds since 1970; 0 = it does not say
}

// LatestStart is the latest start of the node.
func (n *Node) LatestStart() lineage.Start {
	return lineage.Start{Number: n.Start, ID: n.BootID, Earlier: n.EarlierBootIDs}
}

// SetStart makes s the latest start of the node.
func (n *Node) SetStart(s lineage.Start) {
	n.Start, n.BootID, n.EarlierBootIDs = s.Number, s.ID, s.Earlier
}

// PutNode stores n and the format of the store.
func PutNode(b *Batch, n Node) {
	if n.Format == 0 {
		n.Format = FormatVersion
	}
	putFormat(b, n.Format)
	v := appendBytes(newValue(128), n.Cluster)
	v = appendBytes(v, n.StoreID)
	v = binary.AppendUvarint(v, uint64(n.NodeID))
	v = binary.AppendUvarint(v, n.Start)
	v = binary.AppendUvarint(v, uint64(n.State))
	v = appendBytes(v, n.Bootstrap)
	if n.Contacts != "" { // a founder's record stays as it always was
		v = appendBytes(v, n.Contacts)
	}
	b.Set(nodeKey(kindNode), v)
	if len(n.BootID) > 0 { // in a record of its own: to versions that do not know it, it is not there
		ids := slices.Concat(append([][]byte{n.BootID}, n.EarlierBootIDs...)...)
		b.Set(nodeKey(kindStarts), appendBytes(binary.AppendUvarint(newValue(len(ids)+2*binary.MaxVarintLen64), n.Start), string(ids)))
	}
	if n.Known.Since > 0 { // likewise, and with the start: one by a build that does not know it ends it
		v := binary.AppendUvarint(newValue(4*binary.MaxVarintLen64), n.Start)
		v = binary.AppendUvarint(v, uint64(n.Known.Version))
		b.Set(nodeKey(kindKnown), binary.AppendUvarint(v, uint64(n.Known.Since)))
	}
	if n.Recovery > 0 {
		b.Set(nodeKey(kindRecovery), binary.AppendUvarint(newValue(1+binary.MaxVarintLen64), n.Recovery))
	}
}

// LoadNode returns false when nothing was stored yet, and ErrNewerFormat or ErrDamaged for a store that this
// code must not use.
func LoadNode(v View) (Node, bool, error) {
	format, err := loadFormat(v)
	if err != nil {
		return Node{}, false, err
	}
	value, err := v.Get(nodeKey(kindNode))
	if errors.Is(err, ErrNotFound) {
		return Node{}, false, nil
	}
	if err != nil {
		return Node{}, false, err
	}
	d := decode("node", value)
	n := Node{
		Format: format, Cluster: string(d.bytes()), StoreID: string(d.bytes()), NodeID: raftcore.NodeID(d.uvarint()),
		Start: d.uvarint(), State: raftv1.StoreState(d.enum()), Bootstrap: string(d.bytes()),
	}
	if len(d.rest) > 0 {
		n.Contacts = string(d.bytes())
		d.bad = d.bad || n.Contacts == "" // no contacts are not written
	}
	if err := d.err(); err != nil {
		return Node{}, false, err
	}
	return n, true, errors.Join(n.loadStarts(v), n.loadKnown(v), n.loadRecovery(v))
}

func (n *Node) loadRecovery(v View) error {
	value, err := v.Get(nodeKey(kindRecovery))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	d := decode("recovery", value)
	n.Recovery = d.uvarint()
	d.bad = d.bad || n.Recovery == 0 // absent then
	return d.err()
}

func (n *Node) loadKnown(v View) error {
	value, err := v.Get(nodeKey(kindKnown))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	d := decode("supported version", value)
	start := d.uvarint()
	known := Known{raftcore.Version(d.upTo(math.MaxUint32)), int64(d.upTo(math.MaxInt64))}
	d.bad = d.bad || known.Since == 0
	if start == n.Start {
		n.Known = known
	}
	return d.err()
}

// loadStarts reads the boot ids, if they are those up to the latest start: a version that knows of none may have started
// the node in between.
func (n *Node) loadStarts(v View) error {
	value, err := v.Get(nodeKey(kindStarts))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	d := decode("boot history", value)
	number := d.uvarint()
	ids := slices.Collect(slices.Chunk(bytes.Clone(d.bytes()), lineage.IDBytes))
	if err := d.err(); err != nil {
		return err
	}
	if len(ids) == 0 || !(lineage.Start{ID: ids[0], Earlier: ids[1:]}).Valid() {
		return fmt.Errorf("%w: the restart history in this node's data directory is invalid", ErrDamaged)
	}
	if number == n.Start {
		n.BootID, n.EarlierBootIDs = ids[0], ids[1:]
	}
	return nil
}

// PutFormat raises the store to a version, from Version3 on.
func PutFormat(b *Batch, v raftcore.Version) { putFormat(b, uint32(v)) }

func putFormat(b *Batch, format uint32) {
	b.Set(nodeKey(kindFormat), binary.BigEndian.AppendUint32([]byte(formatMagic), format))
}

// Version returns the latest version of which the store may hold something.
func (n *Node) Version() raftcore.Version { return max(raftcore.Version2, raftcore.Version(n.Format)) }

// loadFormat returns 0 for a store without a format record.
func loadFormat(v View) (uint32, error) {
	value, err := v.Get(nodeKey(kindFormat))
	if errors.Is(err, ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return decodeFormat(value)
}

func decodeFormat(value []byte) (uint32, error) {
	if len(value) != len(formatMagic)+4 || string(value[:len(formatMagic)]) != formatMagic {
		return 0, fmt.Errorf("%w: cannot decode the data directory's storage format version", ErrForeign)
	}
	format := binary.BigEndian.Uint32(value[len(formatMagic):])
	if format > uint32(raftcore.VersionKnown) {
		return 0, fmt.Errorf("%w: the store has format %d, but this build supports formats up to %d", ErrNewerFormat, format, raftcore.VersionKnown)
	}
	return format, nil
}
