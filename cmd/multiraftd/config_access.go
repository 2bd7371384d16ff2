package main

import (
	"fmt"
	"os"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/node"
)

// passwordEnv has the password of whom the node joins with, where no file has it.
const passwordEnv = "MULTIRAFT_PASSWORD"

// access reads the settings about who may do what.
func (e effective) access(cfg *node.Config) (faults []string) {
	switch e.String("authorization") {
	case "on":
		cfg.Authorization = true
	case "off":
	default:
		faults = append(faults, fmt.Sprintf("%s %q: want on or off", e.at("authorization"), e.String("authorization")))
	}
	cfg.AuditLog = e.String("audit-log")
	cfg.OAuth.Keys, cfg.OAuth.Issuer = e.String("oauth-keys"), e.String("oauth-issuer")
	cfg.OAuth.Audience, cfg.OAuth.UserClaim = e.String("oauth-audience"), e.String("oauth-user-claim")
	cfg.Admins, cfg.User = e.addrs("admins"), e.String("user")
	file := e.String("password-file")
	if file == "" {
		cfg.Password = os.Getenv(passwordEnv)
		if cfg.User == "" || cfg.Password == "" { // the other one alone is mrctl's
			cfg.Password = ""
		}
		return faults
	}
	password, err := cliutil.Password(file)
	if err != nil {
		faults = append(faults, fmt.Sprintf("%s: %v", e.at("password-file"), err))
	}
	cfg.Password = password
	return faults
}
