package admin

import (
	"embed"
	"net/http"
	"path"
	"strings"
)

// webUIPath is the URL path of the web UI. Its files are served below this path.
const webUIPath = "/stomp"

//go:embed page
var webUIFiles embed.FS

// contentSecurityPolicy lets the web UI load only its own files. It also forbids inline scripts and styles, so the
// browser cannot execute text that the UI displays.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes maps the extensions of the web UI's files to their media types.
var contentTypes = map[string]string{
	".html": "text/html;charset=utf-8", ".css": "text/css;charset=utf-8", ".js": "text/javascript;charset=utf-8", ".svg": "image/svg+xml",
	".woff2": "font/woff2", ".txt": "text/plain;charset=utf-8",
}

// isWebUIPath reports whether urlPath belongs to the web UI.
func isWebUIPath(urlPath string) bool {
	return urlPath == webUIPath || strings.HasPrefix(urlPath, webUIPath+"/")
}

// isRedirectedToWebUI reports whether r is a browser's request for /. The response to it is only a redirect.
func isRedirectedToWebUI(r *http.Request) bool {
	return r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
		strings.Contains(strings.ToLower(r.Header.Get("Accept")), "text/html")
}

// serveWebUIFile serves a file of the web UI.
func serveWebUIFile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if name == "" {
		name = "index.html"
	}
	text, err := webUIFiles.ReadFile("page/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	setResponseHeaders(w, contentTypes[path.Ext(name)])
	w.Header().Set("Content-Security-Policy", contentSecurityPolicy)
	w.Header().Set("Referrer-Policy", "no-referrer")
	// A write error means that the client has disconnected, so the error is ignored.
	_, _ = w.Write(text)
}
