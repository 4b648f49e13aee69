package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// startExample starts the example and returns its listen addresses.
func startExample(t *testing.T) (httpAddress, stompAddress string) {
	t.Helper()
	binaryPath, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(context.Background(), binaryPath, "-http", "127.0.0.1:0", "-stomp", "127.0.0.1:0", "-store", natstest.StoreDir(t))
	cmd.Env, cmd.Stderr = append(os.Environ(), runExampleEnvVar+"=1"), os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // The process may have exited already.
		if err := cmd.Wait(); err != nil {
			t.Errorf("the example exited with %v", err)
		}
	})
	line, err := bufio.NewReader(stdout).ReadString('\n')
	m := regexp.MustCompile(`^http://(\S+) stomp://(\S+)\n$`).FindStringSubmatch(line)
	if m == nil {
		t.Fatalf("got %q, %v", line, err)
	}
	return m[1], m[2]
}

func httpGet(t *testing.T, url string) string {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Errorf("GET %s: got status %d, %v", url, response.StatusCode, err)
	}
	return string(body)
}

// TestEmbed places orders over HTTP, TCP and WebSocket, and checks that the subscribers on both STOMP transports
// receive each confirmation.
func TestEmbed(t *testing.T) {
	httpAddress, stompAddress := startExample(t)
	conn, err := stompclient.DialWebSocket("ws://" + httpAddress + "/stomp")
	if err != nil {
		t.Fatal(err)
	}
	ws, tcp := rig.NewClient(t, conn), rig.Connect(t, stompAddress)
	ws.Login()
	ws.Subscribe("1", "/topic/orders")
	tcp.Subscribe("1", "/topic/orders")

	response, err := http.Post("http://"+httpAddress+"/orders", "text/plain", strings.NewReader("two teas"))
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("POST /orders: got status %d", response.StatusCode)
	}
	for _, c := range []*rig.Client{ws, tcp} {
		c.ExpectMessage("accepted: two teas")
	}
	for _, c := range []*rig.Client{ws, tcp} {
		c.Publish("/queue/orders", "coffee")
		ws.ExpectMessage("accepted: coffee")
		tcp.ExpectMessage("accepted: coffee")
	}
	if got := httpGet(t, "http://"+httpAddress+"/ops/readyz"); got != "ok\n" {
		t.Errorf("readyz: got %q", got)
	}
	if got := httpGet(t, "http://"+httpAddress+"/ops/api/stomp/connections"); !strings.Contains(got, `"transport":"ws"`) || !strings.Contains(got, `"transport":"tcp"`) {
		t.Errorf("connections: got %s", got)
	}
	if got := httpGet(t, "http://"+httpAddress+"/ops/metrics"); !strings.Contains(got, "natstomp_connections{") {
		t.Errorf("metrics: got %s", got)
	}
}

// TestExampleIsShort checks that the example stays below 80 lines.
func TestExampleIsShort(t *testing.T) {
	source, err := os.ReadFile("main.go")
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(source), "\n"); n >= 80 {
		t.Errorf("main.go has %d lines, want less than 80", n)
	}
}
