package s3flags

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestOpenSelectsProviderAndCredentials(t *testing.T) {
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")
	for _, name := range []string{"AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SERVICE_ENDPOINT", "AZURE_TENANT_ID"} {
		t.Setenv(name, "")
	}

	const location = "azure://account/logs"
	missing := filepath.Join(t.TempDir(), "missing")
	for _, tt := range []struct {
		location       string
		flags          Flags
		want           string
		isSyntaxFaulty bool
	}{
		{"AZURE://account/logs//", Flags{Addressing: "auto"}, location + " <nil>", false},
		{location, Flags{Azure: AzureFlags{CredentialsFile: missing}}, "no such file", false},
		{location, Flags{Azure: AzureFlags{UseWorkloadIdentity: true}}, "AZURE_TENANT_ID", false},
		{location, Flags{Encryption: "AES256"}, "--s3-* flags do not apply", true},
		{"s3://logs", Flags{Azure: AzureFlags{AccessTier: "Cool"}}, "--azure-* flags do not apply", true},
	} {
		store, err := tt.flags.Open(tt.location)
		if got := fmt.Sprint(store, err); !strings.Contains(got, tt.want) {
			t.Errorf("Open(%s) with %+v = %s, want %q", tt.location, tt.flags, got, tt.want)
		}
		if _, err := tt.flags.Normalize(tt.location); (err != nil) != tt.isSyntaxFaulty {
			t.Errorf("Normalize(%s) with %+v = %v, want an error only for the syntax", tt.location, tt.flags, err)
		}
	}
}
