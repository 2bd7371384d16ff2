package cliutil

import (
	"errors"
	"os"

	"github.com/spf13/pflag"
)

const (
	userEnv         = "MULTIRAFT_USER"
	passwordEnv     = "MULTIRAFT_PASSWORD"
	passwordFileEnv = "MULTIRAFT_PASSWORD_FILE"
)

// Login is for whom a tool asks, as people say it. No flag has a password itself: others see command lines, and shells keep them.
type Login struct {
	User         string // empty = nobody logs in
	PasswordFile string
}

// Bind adds the flags.
func (l *Login) Bind(f *pflag.FlagSet) {
	f.StringVar(&l.User, "user", os.Getenv(userEnv), "user `name` to authenticate as, if authorization is enabled (environment "+userEnv+")")
	f.StringVar(&l.PasswordFile, "password-file", os.Getenv(passwordFileEnv), "`file` that contains the password for --user (environment "+passwordFileEnv+"); you can instead put the password in the environment variable "+passwordEnv)
}

// Password returns the user's password; empty = nobody has said it, or nobody logs in. The one in the environment is that of the user there.
func (l *Login) Password() (string, error) {
	switch {
	case l.User == "" && l.PasswordFile != "":
		return "", errors.New("--password-file requires --user")
	case l.User == "":
		return "", nil
	case l.PasswordFile != "":
		return Password(l.PasswordFile)
	case os.Getenv(userEnv) != "" && os.Getenv(userEnv) != l.User:
		return "", nil
	}
	return os.Getenv(passwordEnv), nil
}
