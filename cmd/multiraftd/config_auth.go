package main

import (
	"fmt"
	"os"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/node"
)

// passwordEnv holds the password for --user when --password-file is not set.
const passwordEnv = "MULTIRAFT_PASSWORD"

// applyAuthSettings copies the authentication and authorization settings to cfg.
func (e mergedSettings) applyAuthSettings(cfg *node.Config) (faults []string) {
	switch e.String("authorization") {
	case "on":
		cfg.Authorization = true
	case "off":
	default:
		faults = append(faults, fmt.Sprintf("%s %q: want on or off", e.flagLabel("authorization"), e.String("authorization")))
	}
	cfg.AuditLog = e.String("audit-log")
	cfg.OAuth.Keys, cfg.OAuth.Issuer = e.String("oauth-keys"), e.String("oauth-issuer")
	cfg.OAuth.Audience, cfg.OAuth.UserClaim = e.String("oauth-audience"), e.String("oauth-user-claim")
	cfg.Admins, cfg.User = e.listValue("admins"), e.String("user")
	file := e.String("password-file")
	if file == "" {
		cfg.Password = os.Getenv(passwordEnv)
		if cfg.User == "" || cfg.Password == "" { // without --user, the password is meant for mrctl
			cfg.Password = ""
		}
		return faults
	}
	password, err := cliutil.ReadPasswordFile(file)
	if err != nil {
		faults = append(faults, fmt.Sprintf("%s: %v", e.flagLabel("password-file"), err))
	}
	cfg.Password = password
	return faults
}
