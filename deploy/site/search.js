// Replaces the theme's search worker, which cannot match phrases and so misses error texts and names like x-dedup-id.
const [SETUP, READY, QUERY, RESULT] = [0, 1, 2, 3];
let sections;

// normalize unifies spellings, drops punctuation and common word endings, and puts a space around each word.
function normalize(text) {
  const words =
    text
      .toLowerCase()
      .replaceAll("heart-beat", "heartbeat")
      .replaceAll("maximum", "max")
      .replaceAll("dotnet", "net")
      .match(/[a-z0-9]+/g) ?? [];
  return ` ${words.map((word) => word.replace(/(?<=...)(ings?|ie[sd]|e[sd]?|y|(?<!s)s)$/, "")).join(" ")} `;
}

// excerpt returns the text around the first of the terms that it contains.
function excerpt(text, terms) {
  const match = terms
    .map((term) => text.match(RegExp(`\\b${term.trim().replaceAll(" ", "[a-z]*[\\W_]+")}\\w*`, "i")))
    .find(Boolean);
  if (!match) return text.split(" ", 35).join(" ");
  const before = text.slice(0, match.index).replace(/^.{100,} (.{60,})$/, "… $1");
  const after = text
    .slice(match.index + match[0].length)
    .split(" ", 25)
    .join(" ");
  return `${before}<mark>${match[0]}</mark>${after}`;
}

// search returns the best sections, grouped by page. Phrases, rare words and matches in short titles count the most.
function search(query) {
  const phrase = normalize(query);
  const words = phrase.match(/ \w+/g);
  if (!words) return [];
  const scores = new Map();
  for (const term of [phrase, ...words]) {
    const matches = sections.filter((section) => section.words.includes(term));
    const weight = Math.log(sections.length / matches.length) * (term === phrase ? 2 : 1);
    for (const section of matches) {
      const count = section.words.split(term).length - 1;
      const inText = count / (count + 0.5 + section.words.length / 3000);
      const inTitle = section.titleWords.includes(term) ? term.length / section.titleWords.length : 0;
      scores.set(section, (scores.get(section) ?? 0) + weight * (inText + inTitle));
    }
  }
  const pages = {};
  for (const [{ location, title, text }, score] of [...scores].sort((a, b) => b[1] - a[1]).slice(0, 40)) {
    const [page] = location.split("#");
    pages[page] ??= [];
    pages[page].push({
      location,
      title,
      score,
      terms: {},
      text: excerpt(text, [phrase, ...words]),
    });
  }
  // The theme expects each group to include the page itself.
  return Object.entries(pages).map(([location, results]) => {
    const isPage = (section) => section.location === location;
    return results.some(isPage)
      ? results
      : [...results, { location, title: sections.find(isPage).title, score: 0, terms: {} }];
  });
}

self.onmessage = ({ data: { type, data } }) => {
  if (type === SETUP) {
    sections = data.docs.map((doc) => {
      const [title, text] = [doc.title, doc.text].map((html) =>
        html.replace(/<\/?code>/g, "").replace(/(<.*?>|\s)+/g, " "),
      );
      return {
        location: doc.location,
        title,
        text,
        titleWords: normalize(title),
        words: normalize(`${title} ${text}`),
      };
    });
    postMessage({ type: READY });
  } else if (type === QUERY) {
    postMessage({ type: RESULT, data: { items: search(data) } });
  }
};
