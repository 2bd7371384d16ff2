package manifests

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

//lint:ignore SA1019 the dashboards have the classic format, which every Grafana version imports
type classicDashboard = dashboard.Dashboard

func TestDashboardsMatchGrafanaSchema(t *testing.T) {
	plugins.RegisterDefaultPlugins()
	files, err := filepath.Glob("../../../deploy/grafana/dashboards/*.json")
	must(t, err)
	if len(files) != 2 {
		t.Fatalf("dashboard files = %v, want 2", files)
	}

	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		var d classicDashboard

		// On success, UnmarshalJSONStrict returns an empty error list instead of nil.
		if err := d.UnmarshalJSONStrict(text); err != nil && err.Error() != "" {
			t.Errorf("UnmarshalJSONStrict(%s) failed: %v", file, err)
		}
		if err := d.Validate(); err != nil {
			t.Errorf("validating %s failed: %v", file, err)
		}
		if err := new(classicDashboard).UnmarshalJSONStrict(
			bytes.Replace(text, []byte(`"gridPos"`), []byte(`"gridPlace"`), 1)); err == nil || err.Error() == "" {
			t.Errorf("UnmarshalJSONStrict(%s with a misspelled key) succeeded, want an error", file)
		}
	}
}
