package console

import (
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (r *fixture) waitUntil(condition string) {
	r.Helper()
	must(r, r.browser.WaitUntil(condition, testkit.Timeout))
}

func (r *fixture) wantTrue(condition string) {
	r.Helper()
	var holds bool
	if r.eval(&holds, "Boolean("+condition+")"); !holds {
		r.Errorf("the page does not satisfy %s", condition)
	}
}

func TestRefreshKeepsInputAndDropsWhatIsGone(t *testing.T) {
	r := newFixture(t, false)
	r.createTopic("orders", 1, 3)
	appendValue := func(value string) {
		_, err := r.client.AppendOnce(r.ctx, "orders", 0, client.Record{Value: []byte(value)})
		must(t, err)
	}

	// The filter has no focus, the append form has it, and a record is expanded.
	appendValue("first-record")
	r.openPage(r.url(1, "/topic?name=orders"))
	r.fillFormFields(map[string]string{"filter": ".value.sta", "value": "half typed", "value_format": "plain"})
	r.eval(nil, `window.form = document.querySelector("#append form"); window.formID = form.form_id.value;
		form.value.focus(); document.getElementById("record-0-0").open = true`)
	appendValue("second-record")
	r.waitForText("second-record")
	r.wantTrue(`document.querySelector("[name=filter]").value == ".value.sta"`)
	r.wantTrue(`document.activeElement.value == "half typed" && form.value_format.value == "plain"`)
	r.wantTrue(`form.form_id.value == formID && document.querySelector(".records [open]").id == "record-0-0"`)

	r.eval(nil, `getSelection().selectAllChildren(document.querySelector("#record-0-0 pre"))`)
	appendValue("third-record")
	r.waitForText("third-record")
	r.wantTrue(`String(getSelection()) == "first-record"`)

	_, err := r.client.DeleteTopic(r.ctx, "orders")
	must(t, err)
	r.waitForText("does not exist")
	r.wantTrue(`!document.querySelector(".records") && form.checkVisibility() && form.value.value == "half typed"`)

	// The page keeps refreshing after a reset. Its section for members comes and goes.
	id := r.createTopic("orders", 1, 3)
	must(t, r.commitOffset("billing", id, 0))
	r.openPage(r.url(1, "/reset?group=billing&topic=orders&to=end"))
	r.click("Reset offsets")
	consumer, err := r.client.NewConsumer(r.ctx, "billing", []string{"orders"}, client.ConsumerConfig{})
	must(t, err)
	r.waitUntil(`document.getElementById("members")`)
	must(t, consumer.Close())
	r.waitUntil(`!document.getElementById("members")`)

	for node := 2; node <= 3; node++ {
		_, err := r.cluster.Kill(node)
		must(t, err)
	}
	r.waitForText("The coordinator of the consumer group has no leader")
	r.waitForText("The refresh is paused.")
	r.checkLayout("refresh-paused")
}
