package diskspace

const (
	// lowBytesMax leaves space for the appends that are already in progress (at most
	// api.ServicesConfig.AdmittedBytesMax), and for the store's flushes and compactions.
	lowBytesMax      = 512 << 20
	criticalBytesMax = 128 << 20
)

// Thresholds holds the free space thresholds of one disk, in bytes.
type Thresholds struct {
	// Background is the free space that must remain after a replica has been added to the disk.
	Background uint64
	// Resume is the free space at which a disk that was low accepts appends again.
	Resume uint64
	// Low is the free space below which the node rejects appends from clients.
	Low uint64
	// Critical is the free space below which the node also rejects large entries from leaders.
	Critical uint64
}

// ThresholdsFor returns the thresholds of a disk of the given size.
func ThresholdsFor(totalBytes uint64) Thresholds {
	low := min(lowBytesMax, totalBytes/4)
	resume := low + low/4

	return Thresholds{
		Background: max(resume, totalBytes/10),
		Resume:     resume,
		Low:        low,
		Critical:   min(criticalBytesMax, totalBytes/16),
	}
}
