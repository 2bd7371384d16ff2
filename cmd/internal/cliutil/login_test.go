package cliutil

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"
)

func TestEnvPasswordIgnoredForOtherUser(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("of a file\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		user, password string // values of MULTIRAFT_USER and MULTIRAFT_PASSWORD
		args           []string
		wantUser, want string
		wrong          bool
	}{
		{user: "ada", password: "x", wantUser: "ada", want: "x"},
		{user: "ada", password: "x", args: []string{"--user", "eve"}, wantUser: "eve"},
		{password: "x", args: []string{"--user", "eve"}, wantUser: "eve", want: "x"},
		{user: "ada", password: "x", args: []string{"--password-file", file}, wantUser: "ada", want: "of a file"},
		{password: "x"},
		{args: []string{"--password-file", file}, wrong: true},
		{args: []string{"--user", "eve", "--password-file", file + "2"}, wantUser: "eve", wrong: true},
	} {
		t.Setenv(UserEnv, tt.user)
		t.Setenv(PasswordEnv, tt.password)
		var l LoginFlags
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		l.Bind(flags)
		if err := flags.Parse(tt.args); err != nil {
			t.Fatal(err)
		}
		if password, err := l.Password(); l.User != tt.wantUser || password != tt.want || (err != nil) != tt.wrong {
			t.Errorf("case %+v: Password() = %q, %v for user %q, want %q for user %q, error: %t",
				tt, password, err, l.User, tt.want, tt.wantUser, tt.wrong)
		}
	}
}
