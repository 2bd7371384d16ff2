package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestNewPasswordIsNeverTakenFromLogin(t *testing.T) {
	g := startAuthFixture(t)
	newFile := g.writeFile("new", "second")
	const ambiguous = "could be your login password or the new password"
	for i, tt := range []struct {
		loginFromEnv bool
		line         string
		exitCode     int
		stderr       string
		loginFile    string // a file with which NAME can log in afterward
	}{
		{false, "user create NAME --user root --password-file ROOT --new-password-file NEW", cli.ExitOK, "", newFile},
		{false, "--user root --password-file ROOT user create NAME --new-password-file NEW", cli.ExitOK, "", newFile},
		{false, "user create NAME --user root --password-file ROOT --generate", cli.ExitOK, "save the generated password", ""},
		{false, "user create NAME --user root --password-file ROOT --certificate", cli.ExitOK, "", ""},
		{false, "user password user0 --password-file ROOT --user root --new-password-file NEW", cli.ExitOK, "", ""},
		{true, "user create NAME --new-password-file COPY", cli.ExitOK, "is the same as the password of root", g.rootPasswordFile},

		{true, "user create NAME --password-file NEW", cli.ExitOK, "", newFile},
		{true, "--user root user create NAME --password-file NEW", cli.ExitOK, "", newFile},
		{false, "--user root --password-file ROOT user create NAME --password-file NEW", cli.ExitOK, "", newFile},
		{false, "user --password-file ROOT create NAME --user root --password-file NEW", cli.ExitOK, "", newFile},

		{true, "user create NAME --user root --password-file ROOT", cli.ExitUsage, ambiguous, ""},
		{false, "user create --password-file=NEW --user=root NAME", cli.ExitUsage, ambiguous, ""},
		{true, "--user root user create NAME --password-file ROOT", cli.ExitUsage, ambiguous, ""},
		{true, "user create NAME --password-file COPY", cli.ExitUsage, ambiguous, ""},
		{true, "user password user0 --user root --password-file ROOT", cli.ExitUsage, ambiguous, ""},
		{true, "user password user0 --password-file ROOT", cli.ExitUsage, ambiguous, ""},
		{true, "user create NAME --new-password-file=", cli.ExitUsage, "needs a file name", ""},
		{true, "--password-file ROOT user create NAME --password-file NEW --generate", cli.ExitUsage, "both before and after", ""},
	} {
		t.Setenv("MULTIRAFT_USER", "")
		t.Setenv("MULTIRAFT_PASSWORD_FILE", "")
		if tt.loginFromEnv {
			t.Setenv("MULTIRAFT_USER", "root")
			t.Setenv("MULTIRAFT_PASSWORD_FILE", g.rootPasswordFile)
		}
		name := fmt.Sprint("user", i)
		placeholders := strings.NewReplacer("NAME", name, "ROOT", g.rootPasswordFile, "NEW", newFile, "COPY", g.writeFile("copy", "first\r\n"))
		r := g.runAs("", "", "", strings.Fields(placeholders.Replace(tt.line))...)
		if r.exitCode != tt.exitCode || !strings.Contains(r.stderr, tt.stderr) || tt.stderr == "" && r.stderr != "" {
			t.Errorf("%s: %+v", tt.line, r)
		}
		if tt.loginFile == "" {
			continue
		}
		if r := g.runAs(name, tt.loginFile, "", "topic", "list"); r.exitCode != cli.ExitOK {
			t.Errorf("%s: the user cannot log in: %+v", tt.line, r)
		}
	}
}

// A flag that shadows a global flag has a meaning that depends on its position.
func TestNoOtherFlagShadowsGlobalFlag(t *testing.T) {
	root := newTestCommandTree()
	var shadows []string
	walkCommandTree(root, func(cmd *cobra.Command) {
		root.PersistentFlags().VisitAll(func(global *pflag.Flag) {
			if f := cmd.Flags().Lookup(global.Name); f != nil && f != global {
				shadows = append(shadows, cmd.CommandPath()+" --"+f.Name)
			}
		})
	})
	if got := strings.Join(shadows, ", "); got != "mrctl user create --password-file, mrctl user password --password-file" {
		t.Errorf("flags that shadow a global flag: %s", got)
	}
}
