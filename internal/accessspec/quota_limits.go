package accessspec

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Key identifies one limit of a quota.
type Key uint8

// The limits of a quota.
const (
	ProducerByteRate Key = iota
	ConsumerByteRate
	RequestPercentage
	ControllerMutationRate
	QuotaKeyCount
)

var keyNames = [QuotaKeyCount]string{
	"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
}

// Unlimited is the value that exempts an entity from the limits of lower precedence, as in Kafka.
const Unlimited float64 = math.MaxInt64

// Limits holds the limits of one entity, by Key. A limit of 0 is not set.
type Limits [QuotaKeyCount]float64

// String returns Kafka's name for k.
func (k Key) String() string { return keyNames[k] }

// IsByteRate reports whether k limits bytes per second.
func (k Key) IsByteRate() bool { return k == ProducerByteRate || k == ConsumerByteRate }

// ParseQuotaKey is the inverse of Key.String.
func ParseQuotaKey(name string) (Key, error) {
	i := slices.Index(keyNames[:], name)
	if i < 0 {
		return 0, fmt.Errorf("quota %.60q is not supported: use one of %s", name, strings.Join(keyNames[:], ", "))
	}
	return Key(i), nil
}

// Validate returns an error unless value is a possible limit for k.
func (k Key) Validate(value float64) error {
	switch {
	case k.IsByteRate() && (!(value >= 1) || value > Unlimited || value != math.Trunc(value)):
		return fmt.Errorf("%s must be a positive whole number of bytes per second; "+
			"delete the quota to remove the limit", k)
	case !(value > 0) || math.IsInf(value, 1):
		return fmt.Errorf("%s must be a positive number; delete the quota to remove the limit", k)
	}
	return nil
}

// ByName returns the limits that are set, by Kafka's names.
func (l Limits) ByName() map[string]float64 {
	named := map[string]float64{}
	for k := range QuotaKeyCount {
		if l[k] != 0 {
			named[k.String()] = l[k]
		}
	}
	return named
}
