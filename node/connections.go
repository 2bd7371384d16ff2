package node

import (
	"cmp"
	"fmt"
	"math"
	"runtime/debug"

	"github.com/multiraftd/multiraftd/internal/capacity"
)

// These constants limit client connections to a fraction of the process's memory and file
// descriptors, so that enough remains for the store. bytesPerConnection is the most memory that one
// gRPC connection uses, with its buffers and goroutines.
const (
	bytesPerConnection        = 128 << 10
	fileLimitToConnLimitRatio = 2
)

// clientConnectionLimit returns the limit on client connections. A result of 0 makes the gRPC
// server use its default.
func (c *Config) clientConnectionLimit() int {
	memoryBytes, openFilesMax := memoryAndOpenFileLimits()
	if limit := debug.SetMemoryLimit(-1); c.MemoryBytes > 0 {
		memoryBytes = uint64(c.MemoryBytes)
	} else if limit < math.MaxInt64 {
		memoryBytes = uint64(limit)
	}
	return cmp.Or(c.ClientConnectionsMax, connectionLimitFor(memoryBytes, openFilesMax))
}

// connectionLimitFor returns how many connections fit in the given memory and open file limit, or 0
// if either is unknown.
func connectionLimitFor(memoryBytes, openFilesMax uint64) int {
	if memoryBytes == 0 || openFilesMax == 0 {
		return 0
	}
	share := uint64(capacity.Connections.Of(int64(min(memoryBytes, math.MaxInt64))))
	return int(max(1, min(share/bytesPerConnection, openFilesMax/fileLimitToConnLimitRatio)))
}

// checkConnectionLimit rejects a connection limit that would leave the store too few file
// descriptors.
func (c *Config) checkConnectionLimit() error {
	_, openFilesMax := memoryAndOpenFileLimits()
	if most := openFilesMax / fileLimitToConnLimitRatio; openFilesMax > 0 && uint64(c.ClientConnectionsMax) > most {
		return &UsageError{
			[]string{
				fmt.Sprintf("--client-connections-max %d exceeds half of the open file limit of %d: lower the "+
					"setting, or raise the limit (ulimit -n, LimitNOFILE=)", c.ClientConnectionsMax, openFilesMax),
			},
		}
	}
	return nil
}
