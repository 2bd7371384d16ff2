package accessspec

import (
	"strconv"

	"github.com/multiraftd/multiraftd/internal/units"
)

// FormatLimit formats a limit in a form that mrctl accepts.
func (k Key) FormatLimit(limit float64) string {
	switch {
	case limit >= Unlimited:
		return units.Unlimited
	case k.IsByteRate():
		return units.FormatRate(uint64(limit))
	case k == RequestPercentage:
		return strconv.FormatFloat(limit, 'f', -1, 64) + "%"
	}
	return strconv.FormatFloat(limit, 'f', -1, 64) + "/s"
}
