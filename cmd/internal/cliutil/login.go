package cliutil

import (
	"context"
	"errors"
	"os"

	"github.com/spf13/pflag"
)

// LoginFlags holds --user, --password-file and --token-file. There is no flag for the password itself,
// because command lines are visible to other users and are saved in shell history.
type LoginFlags struct {
	User         string // empty for an unauthenticated connection
	PasswordFile string
	TokenFile    string

	tokenSource func(context.Context) (string, error)
}

// Bind adds the flags to f.
func (l *LoginFlags) Bind(f *pflag.FlagSet) {
	f.StringVar(&l.User, "user", os.Getenv(UserEnv),
		"user `name` to authenticate as, if authorization is enabled (environment "+UserEnv+")")
	f.StringVar(&l.PasswordFile, "password-file", os.Getenv(PasswordFileEnv),
		"`file` that contains the password for --user (environment "+PasswordFileEnv+
			"); you can instead put the password in the environment variable "+PasswordEnv)
	f.StringVar(&l.TokenFile, "token-file", os.Getenv(TokenFileEnv),
		"`file` that contains an OAuth access token, instead of --user (environment "+TokenFileEnv+")")
}

// Password returns the user's password, or "" if no user or no password was given. It ignores
// MULTIRAFT_PASSWORD if MULTIRAFT_USER names a different user than --user.
func (l *LoginFlags) Password() (string, error) {
	switch {
	case l.User == "" && l.PasswordFile != "":
		return "", errors.New("--password-file requires --user")
	case l.User == "":
		return "", nil
	case l.PasswordFile != "":
		return ReadPasswordFile(l.PasswordFile)
	case os.Getenv(UserEnv) != "" && os.Getenv(UserEnv) != l.User:
		return "", nil
	}
	return os.Getenv(PasswordEnv), nil
}
