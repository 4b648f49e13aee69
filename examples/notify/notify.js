import { Stomp } from "/page/stomp.js";

const $ = (id) => document.getElementById(id);
const createElement = (tag, properties) => Object.assign(document.createElement(tag), properties);
let lastSeenTime = Infinity; // The time of the newest note that the user has seen.

/** Fetches the notes over HTTP. A STOMP message only signals a new note, so no note is lost while disconnected. */
async function loadNotes() {
  const { Name, Users, Notes } = await (await fetch("/notes")).json();
  $("login").hidden = Name !== "";
  $("notes").hidden = Name === "";
  if (Name === "") return false;
  $("user-name").textContent = Name;
  $("send-note").to.replaceChildren(...Users.map((user) => new Option(user, user, false, user === $("send-note").to.value)));
  $("no-notes").hidden = Notes.length > 0;
  const isNew = ({ Time }) => Date.parse(Time) > lastSeenTime;
  $("list").replaceChildren(...Notes.map((note) => {
    const line = createElement("li", { className: isNew(note) ? "new" : "" });
    const time = new Date(note.Time).toLocaleTimeString([], { timeStyle: "short" });
    line.append(createElement("b", { textContent: note.From }), createElement("time", { textContent: time }), createElement("div", { className: "text", textContent: note.Text }));
    return line;
  }));
  const newCount = Notes.filter(isNew).length;
  document.title = document.hidden && newCount > 0 ? `(${newCount}) Notify` : "Notify";
  if (!document.hidden || lastSeenTime === Infinity) lastSeenTime = Notes.length ? Date.parse(Notes[0].Time) : 0;
  return true;
}

$("send-note").onsubmit = async (event) => {
  event.preventDefault();
  const response = await fetch("/notes", { method: "POST", body: new URLSearchParams(new FormData($("send-note"))) });
  if (response.ok) $("send-note").text.value = "";
};
document.onvisibilitychange = () => document.hidden || loadNotes();

if (await loadNotes()) {
  const stomp = new Stomp({}, {
    CONNECTED: () => stomp.send("SUBSCRIBE", { id: "notes", destination: "/user/queue/notes", receipt: "listening" }),
    RECEIPT: loadNotes,
    MESSAGE: loadNotes,
    ERROR: () => location.reload(), // The user logged out, possibly in another tab.
  });
}
