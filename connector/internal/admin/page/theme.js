// The colour theme: "light", "dark", or "system" to follow the browser. The page loads this module before it first
// draws itself, so the wrong theme never shows.

const themeKey = "natstomp.theme";

// savedTheme returns the theme that the user chose in this browser.
export const savedTheme = () => localStorage.getItem(themeKey) ?? "system";

// setTheme applies a theme and remembers it.
export function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  if (theme === "system") localStorage.removeItem(themeKey);
  else localStorage.setItem(themeKey, theme);
}

setTheme(savedTheme());
