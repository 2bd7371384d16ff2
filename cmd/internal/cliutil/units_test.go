package cliutil

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestSizeVar(t *testing.T) {
	var got int
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	SizeVar(flags, &got, "size", 1, "")

	for in, want := range map[string]int{"0": 0, "4096": 4096, "0x10": 16, "256Ki": 256 << 10, "1 MB": 1e6} {
		if err := flags.Set("size", in); err != nil || got != want {
			t.Errorf("--size=%s gives %d, %v, want %d", in, got, err, want)
		}
	}

	if err := flags.Set("size", "1M"); err == nil {
		t.Errorf("--size=1M gives %d, want an error", got)
	}
}
