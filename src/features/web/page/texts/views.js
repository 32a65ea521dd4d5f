// The texts of the first screen, together with those that only lazy views need.
import { language } from "../texts.js";
import en from "./views_en.js";
import vi from "./views_vi.js";

export const t = { en, vi }[language];
