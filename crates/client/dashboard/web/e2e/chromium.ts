import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

const { PATH = "" } = process.env;
const programs = ["chromium-headless-shell", "chromium"].flatMap((name) => PATH.split(":").map((directory) => join(directory, name)));

/** The installed Chromium. */
export const executablePath = programs.find(existsSync) ?? "chromium";
