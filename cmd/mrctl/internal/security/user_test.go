package security

import (
	"context"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestAPasswordIsAskedForWhereNobodyHasSaidIt(t *testing.T) {
	answers := map[string]string{"New password for ada (leave empty to generate one): ": "x", "Repeat the password: ": "x"}
	o := &cli.Options{Output: "text", Ask: func(_ context.Context, question string) (string, error) { return answers[question], nil }}
	from := &newPassword{o: o}
	if password, made, err := from.get(t.Context(), "ada"); password != "x" || made || err != nil {
		t.Errorf("%q, %v, %v", password, made, err)
	}
	answers["Repeat the password: "] = "other"
	if _, _, err := from.get(t.Context(), "ada"); err == nil {
		t.Error("two passwords that differ are taken")
	}
	answers["New password for ada (leave empty to generate one): "] = ""
	if password, made, err := from.get(t.Context(), "ada"); len(password) < 20 || !made || err != nil {
		t.Errorf("%q, %v, %v", password, made, err)
	}
}
