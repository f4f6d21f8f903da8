// Shows attachments' names for what they are.

const NAME_LENGTH_MAX = 120;
/** Controls, bidi controls and blank letters. Joiners stay, since Persian and emoji need them. */
const INVISIBLE = /(?!\u200c|\u200d)[\p{Cc}\p{Cf}\u115f\u1160\u2800\u3164\uffa0]/gu;
const PROGRAMS = new Set(
  `apk app appimage bat chm cmd com command cpl desktop dll dmg exe hta img iso jar js jse lnk msc msi msix pif pkg ps1
  reg scf scr sh url vbe vbs vhd wsf wsh xll`.split(/\s+/),
);
const PAGES = new Set(["htm", "html", "mht", "shtml", "svg", "xhtml"]);
const DECOY = /\.(pdf|docx?|xlsx?|pptx?|od[tsp]|rtf|txt|csv|jpe?g|png|gif|mp[34]|zip)[\s._]*\.[^.]*$/i;

/**
 * The name to show and to save under, its real extension, and the reason to be careful, if any.
 * @param {string} given
 */
export function inspectName(given) {
  const characters = [...given.replace(/\s+/g, " ").replace(INVISIBLE, "_").replace(/[/\\]/g, "_").trimStart()];
  // Windows ignores these at the end of a name.
  while (/[. ]/.test(characters.at(-1) ?? "")) characters.pop();
  if (characters.length > NAME_LENGTH_MAX) characters.splice(80, characters.length - NAME_LENGTH_MAX, "…");
  const name = characters.join("");
  const extension = /\.([a-z\d]{1,10})$/i.exec(name)?.[1].toLowerCase() ?? "";
  const isProgram = PROGRAMS.has(extension);
  const isDisguised = /[\u202d\u202e]/.test(given) || ((isProgram || PAGES.has(extension)) && DECOY.test(name));
  return { name, extension, isProgram, isDisguised };
}
