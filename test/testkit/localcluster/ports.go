package localcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/multiraftd/multiraftd/internal/portable"
)

// Ports are chosen below Linux's ephemeral range, which starts at 32768. Outgoing connections do
// not use these ports, so a consecutive range is likely to be free.
const (
	portMin      = 10000
	portMax      = 32000
	portTriesMax = 200
)

// ErrNoPorts reports that no range of free loopback ports was found.
var ErrNoPorts = errors.New("no free loopback ports found")

// FreePorts reserves n consecutive loopback ports until the process exits, and returns the first.
func FreePorts(n int) (int, error) {
	var err error
	for range portTriesMax {
		base := portMin + rand.IntN(portMax-portMin-n)
		if err = reservePortRange(base, n); err == nil {
			return base, nil
		}
	}
	return 0, fmt.Errorf("%w: %w", ErrNoPorts, err)
}

// reservePortRange reserves either all n ports starting at base, or none.
func reservePortRange(base, n int) error {
	var releases []func() error
	for port := base; port < base+n; port++ {
		_, release, err := portable.ReservePort(port)
		if err != nil {
			for _, release := range releases {
				err = errors.Join(err, release())
			}
			return err
		}
		releases = append(releases, release)
	}
	return nil
}

func loopbackAddr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
