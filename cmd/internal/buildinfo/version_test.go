package buildinfo

import "testing"

func TestVersionSourcePrecedence(t *testing.T) {
	for _, tt := range []struct{ linked, module, want string }{
		{"v1.2.3", "v1.0.0", "v1.2.3"},
		{"", "v1.0.0", "v1.0.0"},
		{"", "(devel)", "devel"},
		{"", "", "devel"},
	} {
		if got := chooseVersion(tt.linked, tt.module, "devel"); got != tt.want {
			t.Errorf("chooseVersion(linked %q, module %q) = %q, want %q", tt.linked, tt.module, got, tt.want)
		}
	}
}
