package cliutil

import (
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/internal/units"
)

// ParseSize parses a size such as 10GiB or 4Gi; see units.ParseSize.
func ParseSize(s string) (int64, error) { return units.ParseSize(s) }

// ParseDuration parses a duration such as 1h30m or 7 days; see units.ParseDuration.
func ParseDuration(s string) (time.Duration, error) { return units.ParseDuration(s) }

// durationFlag is a pflag.Value that accepts the formats of ParseDuration, such as 7d.
type durationFlag time.Duration

func (d *durationFlag) String() string { return time.Duration(*d).String() }
func (d *durationFlag) Type() string   { return "duration" }

func (d *durationFlag) Set(s string) (err error) {
	v, err := ParseDuration(s)
	if err == nil {
		*d = durationFlag(v)
	}
	return err
}

// DurationVar defines a duration flag that also accepts days and weeks; see ParseDuration.
func DurationVar(f *pflag.FlagSet, target *time.Duration, name string, defaultValue time.Duration, usage string) {
	*target = defaultValue
	f.Var((*durationFlag)(target), name, usage)
}

// sizeFlag is a pflag.Value that accepts any integer, and the formats of ParseSize.
type sizeFlag int

func (n *sizeFlag) String() string { return strconv.Itoa(int(*n)) }
func (n *sizeFlag) Type() string   { return "size" }

func (n *sizeFlag) Set(s string) error {
	bytes, err := strconv.ParseInt(s, 0, 64)
	if err != nil {
		bytes, err = ParseSize(s)
	}
	if err != nil {
		return err
	}
	if int64(int(bytes)) != bytes {
		return strconv.ErrRange
	}

	*n = sizeFlag(bytes)
	return nil
}

// SizeVar defines a flag for a number of bytes that also accepts units; see ParseSize. The caller
// checks the range, including 0 and negative numbers.
func SizeVar(f *pflag.FlagSet, target *int, name string, defaultValue int, usage string) {
	*target = defaultValue
	f.Var((*sizeFlag)(target), name, usage)
}
