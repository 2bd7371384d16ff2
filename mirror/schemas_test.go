package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

func TestMirrorCopiesSchemaValidation(t *testing.T) {
	withScene(t, func(s *scene) {
		s.stop()
		s.old.configureOrders(map[string]string{
			"redpanda.value.schema.id.validation": "true", "schema.validation.payload": "true",
		})

		promotion, err := s.here.promote(s.old, "orders")
		if err != nil || !strings.Contains(fmt.Sprint(promotion.Notes), "subject orders-value is missing here") {
			s.t.Errorf("Promote() = %+v, %v, want a note about the subject", promotion, err)
		}

		got := topicsetting.SchemaRulesOf(s.here.describe("orders").GetSettings())
		if want := topicsetting.SchemaRulesOf(s.old.describe("orders").GetSettings()); got != want || !got.IsEnabled() {
			s.t.Errorf("the copy has the rules %+v, want %+v", got, want)
		}
	})
}

func (s *scene) useCustomStrategy() {
	s.rewriteResponses("TopicRecordNameStrategy", "com.example.OwnStrategy")
	s.old.configureOrders(map[string]string{
		topicsetting.ValueSchemaValidation: "true", topicsetting.ValueSubjectStrategy: "TopicRecordNameStrategy",
	})
	s.wantAdvice(safety.ChangeOrOmitSettings)
	s.wantFix(s.runCheck(CheckConfig{}).Problems, "--no-settings")
}
