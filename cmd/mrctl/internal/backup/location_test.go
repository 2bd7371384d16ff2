package backup

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/internal/objstore/s3"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestS3FlagsOverrideEnvironment(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "shared")
	for _, tt := range []struct {
		arg, key, file   string
		useRole, invalid bool
		addressing       s3.Addressing
	}{
		{arg: "--s3-role=false", key: "id", file: "shared"},
		{arg: "--s3-role", useRole: true},
		{arg: "--s3-credentials=own", file: "own"},
		{arg: "--s3-addressing= Virtual", key: "id", file: "shared", addressing: s3.AddressingVirtualHost},
		{arg: "--s3-addressing=path", key: "id", file: "shared", addressing: s3.AddressingPath},
		{arg: "--s3-addressing=dns", invalid: true},
	} {
		var f s3Flags
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.bind(flags)
		if err := flags.Parse([]string{tt.arg}); err != nil {
			t.Fatal(err)
		}

		c, err := f.Config("s3://logs")
		if (err != nil) != tt.invalid || c.AccessKey != tt.key || c.CredentialsFile != tt.file ||
			c.UseRole != tt.useRole || c.Addressing != tt.addressing {
			t.Errorf("Config() with %s = key %q, file %q, role %v, addressing %v, %v, want %+v",
				tt.arg, c.AccessKey, c.CredentialsFile, c.UseRole, c.Addressing, err, tt)
		}
	}
}

func TestFlagsOfOtherLocationsAreRefused(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")

	var f s3Flags
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.bind(flags)
	if _, err := f.openLocation("dir", 0); err != nil {
		t.Errorf("openLocation(dir) with only environment variables = %v, want nil", err)
	}

	flags.VisitAll(func(flag *pflag.Flag) {
		testkit.Must(t, flag.Value.Set(map[bool]string{true: "true", false: "path"}[flag.Value.Type() == "bool"]))
		provider, _, _ := strings.Cut(flag.Name, "-")

		for _, location := range []string{"dir", "s3://logs", "azure://account/logs"} {
			if strings.HasPrefix(location, provider) {
				continue
			}
			if _, err := f.openLocation(location, 0); err == nil || !strings.Contains(err.Error(), "do not apply") {
				t.Errorf("openLocation(%s) with --%s = %v, want it refused", location, flag.Name, err)
			}
		}
		testkit.Must(t, flag.Value.Set(flag.DefValue))
	})
}

// TestUntilFlagIsNeverZeroTime checks that --until never parses to the zero time.Time. Restore
// treats the zero time as "no limit", so it would ignore the flag.
func TestUntilFlagIsNeverZeroTime(t *testing.T) {
	const earliest = "0001-01-01T00:00:00Z"
	cmd := new(cobra.Command)
	cmd.SetErr(io.Discard)
	cmd.Flags().String("until", "", "")
	if err := cmd.Flags().Set("until", earliest); err != nil {
		t.Fatal(err)
	}
	if until, err := parseUntilFlag(cmd, earliest); err == nil && until.IsZero() {
		t.Errorf("parseUntilFlag(%q) = the zero time (no limit), want a nonzero time or an error", earliest)
	}
}
