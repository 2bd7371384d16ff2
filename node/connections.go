package node

import (
	"cmp"
	"fmt"
	"math"
	"runtime/debug"
)

// Client connections may use only a fraction of the process's memory and file descriptors; the
// store needs the remaining descriptors. One gRPC connection, with its buffers and goroutines, uses
// up to memoryPerConnection.
const (
	memoryPerConnection     = 128 << 10
	connectionMemoryDivisor = 8 // connections may use an eighth of the memory
	connectionFilesDivisor  = 2
)

// connectionsMax returns the limit on client connections. Zero selects the server's default.
func (c *Config) connectionsMax() int {
	memory, files := systemLimits()
	if limit := debug.SetMemoryLimit(-1); c.MemoryBytes > 0 {
		memory = uint64(c.MemoryBytes)
	} else if limit < math.MaxInt64 {
		memory = uint64(limit)
	}
	return cmp.Or(c.ClientConnectionsMax, connectionLimitFor(memory, files))
}

// connectionLimitFor returns how many connections fit in the given memory and open file limit, or 0
// if either is unknown.
func connectionLimitFor(memory, files uint64) int {
	if memory == 0 || files == 0 {
		return 0
	}
	return int(max(1, min(memory/connectionMemoryDivisor/memoryPerConnection, files/connectionFilesDivisor)))
}

// checkConnectionLimit rejects a connection limit that would leave the store too few file
// descriptors.
func (c *Config) checkConnectionLimit() error {
	_, files := systemLimits()
	if most := files / connectionFilesDivisor; files > 0 && uint64(c.ClientConnectionsMax) > most {
		return &UsageError{[]string{fmt.Sprintf("--client-connections-max %d exceeds half of the open file limit of %d: lower the setting, or raise the limit (ulimit -n, LimitNOFILE=)", c.ClientConnectionsMax, files)}}
	}
	return nil
}
