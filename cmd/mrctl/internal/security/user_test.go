package security

import (
	"context"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestNewPasswordPromptNeedsConfirmation(t *testing.T) {
	answers := map[string]string{
		"New password for ada (leave empty to generate one): ": "x",
		"Repeat the password: ":                                "x",
	}
	o := &cli.Options{
		OutputFormat:   "text",
		PromptPassword: func(_ context.Context, question string) (string, error) { return answers[question], nil },
	}
	source := &passwordSource{options: o}
	if password, generated, err := source.obtainPassword(t.Context(), "ada"); password != "x" || generated ||
		err != nil {
		t.Errorf("obtainPassword() = %q, generated %v, %v, want the typed password x", password, generated, err)
	}

	answers["Repeat the password: "] = "other"
	if _, _, err := source.obtainPassword(t.Context(), "ada"); err == nil {
		t.Error("obtainPassword() accepted mismatched passwords, want an error")
	}

	answers["New password for ada (leave empty to generate one): "] = ""
	password, generated, err := source.obtainPassword(t.Context(), "ada")
	if len(password) < 20 || !generated || err != nil {
		t.Errorf(
			"obtainPassword() with empty input = %q, generated %v, %v, want a generated password of "+
				"at least 20 bytes", password, generated, err)
	}
}
