// What the Node programs of this folder share. `run` starts them with the server's port in PORT.
const { setTimeout: sleep } = require("node:timers/promises");

exports.JOBS = 200;
exports.server = (db) => ({ host: "127.0.0.1", port: Number(process.env.PORT), db });

exports.waitFor = async (what, look, seconds = 120) => {
    const end = Date.now() + seconds * 1000;
    while (!(await look())) {
        if (Date.now() > end) throw new Error(`waited ${seconds} s for ${what}`);
        await sleep(50);
    }
};

exports.run = (main) => main().then(() => process.exit(0), (error) => {
    console.error(error);
    process.exit(1);
});
