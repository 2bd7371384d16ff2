package diskspace

// Snapshot describes a snapshot that a replica is about to store beside its current data.
type Snapshot struct {
	Bytes uint64
	// KeptBytes is the size of the part that earlier transfers have already stored.
	KeptBytes uint64
	// OldBytes is the size of the current data, which is deleted once the snapshot is installed.
	OldBytes uint64
	// AddsReplica is true if the node did not hold the Raft group's data before.
	AddsReplica bool
	// Rebuilds is true if the replica is empty and replaces another one on the same node.
	Rebuilds bool
	// Urgent is true if waiting would do more harm than rejecting appends does.
	Urgent bool
	// DiskIsLow is true if the node already rejects appends.
	DiskIsLow bool
}

// Floor returns the free space below which receiving the snapshot must not take a disk.
func (s Snapshot) Floor(totalBytes uint64) uint64 {
	thresholds := ThresholdsFor(totalBytes)

	switch {
	case s.DiskIsLow && s.Bytes <= s.OldBytes:
		// The snapshot frees space, and may be the only way to do so on a critically full disk.
		return thresholds.Critical / 2
	case s.Urgent:
		return thresholds.Critical
	case s.DiskIsLow && s.Rebuilds:
		// Waiting would keep no appends running. OldBytes is no guide: the old copy lacks the latest
		// entries, and may be deleted already.
		return thresholds.Critical
	default:
		return thresholds.Low
	}
}

// Shortfall returns how many more bytes must be free before the snapshot can be received. A new
// replica follows the placement rule. A replica that only catches up may use all space above Floor.
func (s Snapshot) Shortfall(d Disk) uint64 {
	d.FreeBytes = add(d.FreeBytes, s.KeptBytes)
	if s.AddsReplica && !s.Urgent {
		return Shortfall(d.FreeBytes-min(d.FreeBytes, d.ReservedBytes), d.TotalBytes, s.Bytes)
	}

	// The margin allows for the store's own overhead.
	floor := s.Floor(d.TotalBytes)
	margin := min(s.Bytes, floor) / 8
	required := add(add(s.Bytes, d.ReservedBytes), floor+margin)

	return required - min(required, d.FreeBytes)
}

// FitsInPlace reports whether the snapshot would fit if the current data were deleted first.
func (s Snapshot) FitsInPlace(d Disk) bool {
	d.FreeBytes = add(add(d.FreeBytes, s.OldBytes), s.KeptBytes)
	staysLow := s.DiskIsLow && d.FreeBytes < ThresholdsFor(d.TotalBytes).Resume

	return Snapshot{Bytes: s.Bytes, Rebuilds: s.Rebuilds, DiskIsLow: staysLow}.Shortfall(d) == 0
}
