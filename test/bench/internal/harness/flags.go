package harness

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// Flags is the flag set of one benchmark. Its methods define the flags that several benchmarks have.
type Flags struct {
	*flag.FlagSet
	// AllowArgs makes Parse accept arguments after the flags.
	AllowArgs bool

	short      bool
	shortFlags []string
	repeated   []*[]string
	afterParse []func() error
}

// NewFlags returns a flag set that stores the flag -bin in binDir.
func NewFlags(benchmark string, binDir *string) *Flags {
	f := &Flags{FlagSet: flag.NewFlagSet("bench "+benchmark, flag.ContinueOnError)}
	f.StringVar(binDir, "bin", "bin",
		"directory of multiraftd, mrctl and mrbench, with Kafka's JAR files in kafka/server")
	return f
}

// Rounds defines the flag -rounds, which must be positive.
func (f *Flags) Rounds(p *int, value int, usage string) {
	f.IntVar(p, "rounds", value, usage)
	f.afterParse = append(f.afterParse, func() error {
		if *p < 1 {
			return errors.New("-rounds must be positive")
		}
		return nil
	})
}

// Systems defines the flag -systems, which selects all of the choices by default.
func (f *Flags) Systems(p *[]string, choices ...string) {
	f.List(p, "systems", choices, "systems to measure", choices...)
}

// List defines a flag whose value is a comma-separated list of choices.
func (f *Flags) List(p *[]string, name string, value []string, usage string, choices ...string) {
	text := f.String(name, strings.Join(value, ","), usage)
	f.afterParse = append(f.afterParse, func() error {
		if *text == "" && len(value) == 0 {
			return nil
		}

		*p = strings.Split(*text, ",")
		for _, v := range *p {
			if !slices.Contains(choices, v) {
				return fmt.Errorf("-%s: unknown value %q; choose from %s", name, v, strings.Join(choices, ", "))
			}
		}
		return nil
	})
}

// Repeated defines a flag that may be given several times.
func (f *Flags) Repeated(p *[]string, name, usage string) {
	f.repeated = append(f.repeated, p)
	f.Func(name, usage, func(value string) error {
		*p = append(*p, value)
		return nil
	})
}

// Short defines the flag -short, which stands for the given flags.
func (f *Flags) Short(flags ...string) {
	f.shortFlags = flags
	f.BoolVar(&f.short, "short", false,
		"run a quick check; sets "+strings.Join(flags, " ")+" unless these flags are given")
}

// Parse parses args and validates the shared flags.
func (f *Flags) Parse(args []string) error {
	err := f.FlagSet.Parse(args)
	if err == nil && f.short {
		for _, values := range f.repeated {
			*values = nil // The second pass collects them again.
		}
		err = f.FlagSet.Parse(slices.Concat(f.shortFlags, args))
	}
	if err != nil {
		return err
	}
	if f.NArg() > 0 && !f.AllowArgs {
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	}

	for _, step := range f.afterParse {
		err = errors.Join(err, step())
	}
	return err
}
