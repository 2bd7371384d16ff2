package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"time"
)

// Display describes the emulated display: its size, color scheme and device type.
type Display struct {
	Width, Height    int
	DarkMode, Mobile bool
}

// EmulateDisplay makes the browser emulate the given display.
func (b *Browser) EmulateDisplay(display Display) error {
	scheme := "light"
	if display.DarkMode {
		scheme = "dark"
	}

	err := b.CallDevTools("Emulation.setEmulatedMedia",
		map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
	if err != nil {
		return err
	}

	return b.CallDevTools("Emulation.setDeviceMetricsOverride",
		map[string]any{
			"width":             display.Width,
			"height":            display.Height,
			"deviceScaleFactor": 1,
			"mobile":            display.Mobile,
		}, nil)
}

// Open navigates to url and waits until the page has loaded.
func (b *Browser) Open(url string) error {
	var went struct {
		ErrorText string `json:"errorText"`
	}
	if err := b.CallDevTools("Page.navigate", map[string]any{"url": url}, &went); err != nil {
		return err
	}
	if went.ErrorText != "" {
		return fmt.Errorf("%s: %s", url, went.ErrorText)
	}
	return b.WaitUntil(`document.readyState === "complete" && location.href !== "about:blank"`, callTimeout)
}

// Eval evaluates a JavaScript expression in the page and decodes its JSON result into value.
func (b *Browser) Eval(expression string, value any) error {
	var resp struct {
		Result struct {
			Value json.RawMessage `json:"value"`
		} `json:"result"`
		Exception *struct {
			Text      string `json:"text"`
			Exception struct {
				Description string `json:"description"`
			} `json:"exception"`
		} `json:"exceptionDetails"`
	}

	err := b.CallDevTools("Runtime.evaluate",
		map[string]any{"expression": expression, "returnByValue": true, "awaitPromise": true}, &resp)
	if err != nil {
		return err
	}
	if resp.Exception != nil {
		return fmt.Errorf("%s: %s %s", expression, resp.Exception.Text, resp.Exception.Exception.Description)
	}
	if value == nil {
		return nil
	}
	return json.Unmarshal(resp.Result.Value, value)
}

const pollInterval = 50 * time.Millisecond

// WaitUntil waits until a JavaScript condition is true in the page.
func (b *Browser) WaitUntil(condition string, timeout time.Duration) error {
	t := time.NewTicker(pollInterval)
	defer t.Stop()

	for end := time.Now().Add(timeout); ; <-t.C {
		var holds bool
		err := b.Eval("Boolean("+condition+")", &holds)
		if holds {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("after %v it does not hold that %s (%v)", timeout, condition, err)
		}
	}
}

// PressKey presses a key, such as "/" or "Tab". text is what the key types, if anything.
func (b *Browser) PressKey(key, text string) error {
	for _, kind := range []string{"keyDown", "keyUp"} {
		params := map[string]any{"type": kind, "key": key}
		if kind == "keyDown" && text != "" {
			params["text"] = text
		}
		if code, ok := map[string]int{"Tab": 9, "Enter": 13, " ": 32}[key]; ok {
			params["windowsVirtualKeyCode"] = code
		}
		if err := b.CallDevTools("Input.dispatchKeyEvent", params, nil); err != nil {
			return err
		}
	}
	return nil
}

// SaveScreenshot saves a screenshot of the whole page as a PNG file.
func (b *Browser) SaveScreenshot(file string) error {
	var shot struct {
		Data []byte `json:"data"`
	}
	err := b.CallDevTools("Page.captureScreenshot", map[string]any{"format": "png", "captureBeyondViewport": true},
		&shot)
	if err != nil {
		return err
	}
	return os.WriteFile(file, shot.Data, 0o644)
}
